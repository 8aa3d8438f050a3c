// The sequence functions of an instance. On a standby, values come from ranges that the
// primary reserves, which grow with use and are shared by the instance's sessions.
#include "extension/fusion/engine/engine.h"

#include <unordered_map>
#include <utility>

#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/primary_calls.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/instance/table_locks.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "access/xact.h"
#include "commands/sequence.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/syscache.h"
}

#include "extension/hooks/builtin_table.h"
#include "extension/hooks/events.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/sequence_state.h"
#include "sqlstates.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint32_t kRangeGrowth = 8;
constexpr uint32_t kSingleDraws = 16;

// What this session has drawn in standby transactions. After a promotion PostgreSQL draws, also
// for identity columns, unseen. So each of these counts only until PostgreSQL has a value itself.
struct Drawn {
  std::unordered_map<Oid, int64_t> values;
  Oid last = InvalidOid;
  uint32_t passed_ranges = 0;
};
Drawn& DrawnHere() {
  static Drawn drawn;
  return drawn;
}
bool g_ran_on_primary = false;  // a transaction of the primary has ended

// The latch is held. A sequence has a set of places, and takes that of the oldest range.
SequenceRange& RangeOf(Oid sequence, uint64_t announced) {
  constexpr std::size_t kWays = 8;
  const std::size_t set =
      murmurhash32(sequence ^ murmurhash32(MyDatabaseId)) % (Member().ranges.size() / kWays);
  const auto places = std::span(Member().ranges).subspan(set * kWays, kWays);
  SequenceRange& range = *std::ranges::min_element(places, {}, [sequence](const SequenceRange& r) {
    return std::pair(r.database != MyDatabaseId || r.sequence != sequence, r.reserved_at_us);
  });
  if (range.database != MyDatabaseId || range.sequence != sequence || range.announced < announced) {
    range = {MyDatabaseId, sequence, announced, 0, 0, 0, 0, ServerWaits().NowUs()};
  }
  return range;
}

int64_t TakeFrom(SequenceRange& range) {
  const int64_t value = range.next;
  range.next += --range.left > 0 ? range.increment : 0;
  return value;
}

std::optional<int64_t> LastValueOfSession(Oid sequence) {
  if (const auto own = DrawnHere().values.find(sequence); own != DrawnHere().values.end()) {
    return own->second;
  }
  int64 carried = 0;
  return hooks::Any<&hooks::Handlers::find_value>(sequence, &carried)
             ? std::optional<int64_t>(carried)
             : std::nullopt;
}

// A session's values never go back, although a routed one comes from other instances. If it is past
// the range it gets single values, and a new range only for many: each one dropped leaves a gap.
Result<int64_t> Draw(Engine& engine, Oid sequence) {
  const std::optional<int64_t> last = LastValueOfSession(sequence);
  // After a promotion, this instance is the one that announces.
  const CatalogShared& catalog = Member().service.catalog;
  const uint64_t announced = std::max(catalog.announced.load(), catalog.commits.load());
  uint32_t count = 0;
  {
    const LatchHold hold(engine.latches, kSequenceLatch, LatchMode::kExclusive);
    SequenceRange& range = RangeOf(sequence, announced);
    if (range.left > 0 && (!last || (range.increment > 0) == (range.next > *last))) {
      return TakeFrom(range);
    }
    if (range.left > 0 && ++DrawnHere().passed_ranges % kSingleDraws == 0) {
      range.left = range.asked = 0;
    }
    count = range.left > 0
                ? 1
                : std::clamp<uint32_t>(range.asked * kRangeGrowth, 1, guc::fusion_sequence_range);
  }
  const Result<ReservedValues> got = ReserveAtPrimary(MyDatabaseId, sequence, count);
  if (!got.ok()) {
    return got.status();
  }
  SequenceRange fresh = {
      MyDatabaseId,          sequence,          announced, got.value().first,
      got.value().increment, got.value().count, count,     ServerWaits().NowUs()};
  const int64_t value = TakeFrom(fresh);
  const LatchHold hold(engine.latches, kSequenceLatch, LatchMode::kExclusive);
  if (SequenceRange& range = RangeOf(sequence, announced);
      range.left == 0 && range.announced == announced) {
    range = fresh;
  }
  return value;
}

void RequirePrivilege(Oid sequence, AclMode modes) {
  if (pg_class_aclcheck(sequence, GetUserId(), modes) != ACLCHECK_OK) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied for sequence %s", get_rel_name(sequence))));
  }
}

// PostgreSQL's lastval() fails alike if it has drawn nothing, and if its sequence was dropped. Ours
// would be outdated in the second case. It has drawn nothing yet when the primary's first
// transaction starts, which is when the promotion itself invalidates all caches.
void OnSequenceChange(Datum /*argument*/, int /*cache*/, uint32 /*hash*/) {
  if (!IsStandbyTransaction() && (g_ran_on_primary || IsTransactionState())) {
    DrawnHere().last = InvalidOid;
  }
}

void WatchSequences() {
  static bool watching = false;
  if (!std::exchange(watching, true)) {
    CacheRegisterSyscacheCallback(SEQRELID, OnSequenceChange, 0);
  }
}

// Repeats a call while the sequence is locked at the primary, or the primary hands its role over.
template <typename F>
void CallUntilServed(Oid sequence, F call) {
  pg::ErrorText error;  // filled if there is one
  for (uint64_t since = 0; !pg::Attempt(call, error); PauseInWait(since)) {
    CHECK_FOR_INTERRUPTS();
    since = since == 0 ? ServerWaits().NowUs() : since;
    const std::string_view code = error.sqlstate;
    if (code == "55P03") {
      CheckLockWait(since);
      UnlockRelationOid(sequence, RowExclusiveLock);  // the holder may be waiting for it here
      pg::Boundary([&] { return AwaitLockersElsewhere(sequence, RowExclusiveLock).status(); });
      LockRelationOid(sequence, RowExclusiveLock);
    } else if (code == "0A000") {
      RaiseNeedsPrimary("change this sequence");
    } else if ((code != "40001" && code != "25006") ||
               std::cmp_greater((ServerWaits().NowUs() - since) / 1000,
                                guc::fusion_transfer_timeout)) {
      pg::Raise(error);
    }
  }
}

// Otherwise PostgreSQL's function does the work, or says why not.
bool IsServedByPrimary(Oid sequence) {
  if (!WritesOnStandby() || !UserMayWrite()) {
    return false;
  }
  LockRelationOid(sequence, RowExclusiveLock);
  return get_rel_relkind(sequence) == RELKIND_SEQUENCE;
}

int64_t NextValue(Oid sequence, bool checks_privilege) {
  if (!IsServedByPrimary(sequence)) {
    return nextval_internal(sequence, checks_privilege);
  }
  if (checks_privilege) {
    RequirePrivilege(sequence, ACL_USAGE | ACL_UPDATE);
  }
  WatchSequences();
  Engine& engine = Use();
  int64_t drawn = 0;
  CallUntilServed(sequence, [&] {
    const Result<int64_t> value = Draw(engine, sequence);
    if (value.ok()) {
      DrawnHere().values[sequence] = drawn = value.value();
      DrawnHere().last = sequence;
    }
    return value.status();
  });
  hooks::Notify<&hooks::Handlers::drew_value>(sequence, drawn);
  return drawn;
}

Datum CallNextValue(PGFunction next, FunctionCallInfo fcinfo) {
  return IsStandbyTransaction() ? Int64GetDatum(NextValue(PG_GETARG_OID(0), true)) : next(fcinfo);
}

Datum SetSequenceValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = PG_GETARG_OID(0);
  if (!IsServedByPrimary(sequence)) {
    const Datum result = next(fcinfo);
    if (get_rel_persistence(sequence) != RELPERSISTENCE_TEMP) {
      VoidSequenceRanges();
    }
    return result;
  }
  RequirePrivilege(sequence, ACL_UPDATE);
  PreventCommandIfParallelMode("setval()");
  if (guc::replication_databases[0] != '\0' && pg::MayBeSpread(sequence)) {
    RaiseNeedsPrimary("set a sequence of several sites");
  }
  Use();
  const int64_t value = PG_GETARG_INT64(1);
  const bool called = PG_NARGS() < 3 || PG_GETARG_BOOL(2);
  CallUntilServed(sequence,
                  [&] { return SetValueAtPrimary(MyDatabaseId, sequence, value, called); });
  if (called) {
    DrawnHere().values[sequence] = value;
    hooks::Notify<&hooks::Handlers::set_value>(sequence, value);
  }
  return Int64GetDatum(value);
}

// Whether PostgreSQL's currval() or lastval() has a value. Only an error tells.
bool PostgresDefines(PGFunction function, Oid sequence) {
  if (IsStandbyTransaction()) {
    return false;
  }
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  pg::ErrorText error = {};
  const auto call = [&] { DirectFunctionCall1(function, ObjectIdGetDatum(sequence)); };
  BeginInternalSubTransaction(nullptr);
  const bool defined = pg::Attempt([&] { return pg::Try(call); }, error);
  defined ? ReleaseCurrentSubTransaction() : RollbackAndReleaseCurrentSubTransaction();
  MemoryContextSwitchTo(memory);
  CurrentResourceOwner = owner;
  if (!defined && strcmp(error.sqlstate, sqlstate::kObjectNotInPrerequisiteState) != 0) {
    pg::Raise(error);
  }
  return defined;
}

Datum CurrentValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = PG_GETARG_OID(0);
  if (DrawnHere().values.contains(sequence) && PostgresDefines(currval_oid, sequence)) {
    DrawnHere().values.erase(sequence);
  }
  if (!DrawnHere().values.contains(sequence)) {
    return next(fcinfo);
  }
  RequirePrivilege(sequence, ACL_USAGE | ACL_SELECT);
  return Int64GetDatum(DrawnHere().values.at(sequence));
}

Datum LastValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = DrawnHere().last;
  if (!OidIsValid(sequence) || get_rel_relkind(sequence) != RELKIND_SEQUENCE ||
      PostgresDefines(lastval, InvalidOid)) {
    DrawnHere().last = InvalidOid;
    return next(fcinfo);  // a routed client may have brought a value
  }
  return OidFunctionCall1(F_CURRVAL, ObjectIdGetDatum(sequence));
}

}  // namespace

void WrapSequencesOfInstance() {
  hooks::AroundBuiltin<F_NEXTVAL, CallNextValue>();
  hooks::AroundBuiltin<F_CURRVAL, CurrentValue>();
  hooks::AroundBuiltin<F_LASTVAL, LastValue>();
  hooks::AroundBuiltin<F_SETVAL_REGCLASS_INT8, SetSequenceValue>();
  hooks::AroundBuiltin<F_SETVAL_REGCLASS_INT8_BOOL, SetSequenceValue>();
}

void EndTransactionOfSequences() {
  g_ran_on_primary = !IsStandbyTransaction();
}

void ForgetDrawnValues() {
  DrawnHere() = {};
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_next_identity) {
  return Int64GetDatum(pgquorum::fusion::server::NextValue(PG_GETARG_OID(0), false));
}

// The catalogs name the other three for the plans of release 0.2.0.
PGQUORUM_FUNCTION(pgquorum_fusion_nextval) {
  return Int64GetDatum(pgquorum::fusion::server::NextValue(PG_GETARG_OID(0), true));
}

PGQUORUM_FUNCTION(pgquorum_fusion_currval) {
  return OidFunctionCall1(F_CURRVAL, PG_GETARG_DATUM(0));
}

PGQUORUM_FUNCTION(pgquorum_fusion_lastval) {
  return pgquorum::fusion::server::LastValue(lastval, fcinfo);
}
