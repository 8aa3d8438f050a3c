#include "extension/sharding/standby/sequences.h"

#include "extension/sharding/session/link.h"
#include "extension/sharding/session/transaction.h"
#include "extension/sharding/standby/versions.h"
#include "pgcommon/ask.h"
#include "pgcommon/sequence_range.h"
#include "pgcommon/shmem.h"

#include <cinttypes>

namespace pgquorum::sharding {
namespace {

constexpr long kReservationMs = 5000;
constexpr int64 kLargestRange = 100'000;

struct CachedRange {
  Oid sequence;
  int64 next;
  int64 increment;
  int64 left;
};

// A catalog change voids all, and so does a failover.
CachedRange& CachedRangeOf(Oid sequence) {
  static List* ranges = NIL;
  static PublishedVersions valid_for = {};
  if (valid_for != TransactionVersions()) {
    list_free_deep(std::exchange(ranges, NIL));
    valid_for = TransactionVersions();
  }
  if (const PublishedVersions none = {}; valid_for == none) {
    RaiseOutdated();
  }
  for (CachedRange* range : Each<CachedRange>(ranges)) {
    if (range->sequence == sequence) {
      return *range;
    }
  }
  InContext(TopMemoryContext, [] { ranges = lcons(New<CachedRange>(), ranges); });
  return *static_cast<CachedRange*>(linitial(ranges)) = {sequence, 0, 0, 0};
}

bool OpenOwnPrimary(Link& link) {
  static shared::NodeView view;  // too large for the stack
  return shmem::Attach()->node.Read(view) &&
         link.OpenMember(view.primary_name.data, kSequenceSessionName,
                         "-c idle_session_timeout=1min");
}

void Reserve(CachedRange& range) {
  static Link link;
  const char* call = psprintf("SELECT pgquorum_internal.reserve_values(%u)", range.sequence);
  if (!(link.is_open() && link.Run(call, kReservationMs)) &&
      !(OpenOwnPrimary(link) && link.Run(call, kReservationMs))) {
    link.Disconnect();
    if (remote::ErrorCode(link.result()) == ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED) {
      ereport(ERROR, (errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
                      errmsg_internal("%s", remote::ErrorMessage(link.result()))));
    }
    Preloaded().redirect_to_primary();
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("could not get values of sequence \"%s\" from the primary",
                           get_rel_name(range.sequence)),
                    errdetail_log("%s", remote::ErrorMessage(link.result())),
                    errhint("Run the transaction again.")));
  }
  char* numbers = link.FirstValue();
  for (int64* number : {&range.next, &range.increment, &range.left}) {
    *number = strtoi64(numbers, &numbers, 10);
  }
}

// Standbys must leave the primary's connections to its clients.
void AdmitSequenceSession() {
  static bool admitted = false;
  admitted =
      admitted || pg::AskAsSuperuser(psprintf(
                      "SELECT 1 FROM pg_stat_activity WHERE application_name = '%s' OFFSET %d",
                      kSequenceSessionName, MaxConnections / 4)) == nullptr;
  if (!admitted) {
    ereport(ERROR, (errcode(ERRCODE_TOO_MANY_CONNECTIONS),
                    errmsg("standbys use a quarter of max_connections for sequences")));
  }
}

}  // namespace

int64_t DrawFromPrimary(Oid sequence) {
  CachedRange& range = CachedRangeOf(sequence);
  if (range.left == 0) {
    Reserve(range);
  }
  const int64 value = range.next;
  range.next += --range.left > 0 ? range.increment : 0;
  return value;
}

PGQUORUM_FUNCTION(pgquorum_reserve_values) {
  RequirePrimary();
  AdmitSequenceSession();
  ResetSequenceCaches();
  const Oid sequence = PG_GETARG_OID(0);
  const int64 first = nextval_internal(sequence, false);
  const FormData_pg_sequence form = pg::SequenceDefinition(sequence);
  const uint32 count =
      pg::ExtendRange(form, first, static_cast<uint32>(Min(form.seqcache, kLargestRange)));
  SecureSequences();
  return CStringGetTextDatum(
      psprintf("%" PRId64 " %" PRId64 " %u", first, form.seqincrement, count));
}

}  // namespace pgquorum::sharding
