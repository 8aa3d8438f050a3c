// nextval(), currval() and lastval() on a standby instance. Values come from ranges that the
// primary reserves, which grow with use and are shared by the instance's sessions.
#include "extension/fusion/engine/engine.h"

#include <unordered_map>
#include <utility>

#include "extension/fusion/instance/primary_calls.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "access/xact.h"
#include "commands/sequence.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/syscache.h"
}

#include "extension/hooks/events.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "sqlstates.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint32_t kRangeGrowth = 8;

// What this session has drawn in standby transactions. After a promotion PostgreSQL draws, also
// where no plan of ours sees it. So each of these counts only until PostgreSQL has a value itself.
struct Drawn {
  std::unordered_map<Oid, int64_t> values;
  Oid last = InvalidOid;
};
Drawn& DrawnHere() {
  static Drawn drawn;
  return drawn;
}
bool g_ran_on_primary = false;  // a transaction of the primary has ended

// The latch is held. A place that another sequence has is taken from it.
SequenceRange& RangeOf(Oid sequence, uint64_t announced) {
  SequenceRange& range = Member().ranges[(sequence + MyDatabaseId) % Member().ranges.size()];
  if (range.database != MyDatabaseId || range.sequence != sequence || range.announced < announced) {
    range = {MyDatabaseId, sequence, announced, 0, 0, 0, 0};
  }
  return range;
}

int64_t TakeFrom(SequenceRange& range) {
  const int64_t value = range.next;
  range.next += --range.left > 0 ? range.increment : 0;
  return value;
}

Result<int64_t> Draw(Engine& engine, Oid sequence) {
  const uint64_t announced = Member().service.catalog.announced.load();
  uint32_t count = 0;
  {
    const LatchHold hold(engine.latches, kSequenceLatch, LatchMode::kExclusive);
    SequenceRange& range = RangeOf(sequence, announced);
    if (range.left > 0) {
      return TakeFrom(range);
    }
    count = std::clamp<uint32_t>(range.asked * kRangeGrowth, 1, guc::fusion_sequence_range);
  }
  const Result<ReservedValues> got = ReserveAtPrimary(MyDatabaseId, sequence, count);
  if (!got.ok()) {
    return got.status();
  }
  SequenceRange fresh = {MyDatabaseId,          sequence,          announced, got.value().first,
                         got.value().increment, got.value().count, count};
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

int64_t NextValue(Oid sequence, bool checks_privilege) {
  LockRelationOid(sequence, RowExclusiveLock);
  if (!WritesOnStandby() || !UserMayWrite() || get_rel_relkind(sequence) != RELKIND_SEQUENCE) {
    return nextval_internal(sequence, checks_privilege);
  }
  if (checks_privilege) {
    RequirePrivilege(sequence, ACL_USAGE | ACL_UPDATE);
  }
  WatchSequences();
  Engine& engine = Use();
  const int64_t drawn = pg::Boundary([&]() -> Result<int64_t> {
    Result<int64_t> value = Draw(engine, sequence);
    if (value.ok()) {
      DrawnHere().values[sequence] = value.value();
      DrawnHere().last = sequence;
    }
    return value;
  });
  hooks::Notify<&hooks::Handlers::drew_value>(sequence, drawn);
  return drawn;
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

Datum CurrentValue(FunctionCallInfo fcinfo) {
  const Oid sequence = PG_GETARG_OID(0);
  if (DrawnHere().values.contains(sequence) && PostgresDefines(currval_oid, sequence)) {
    DrawnHere().values.erase(sequence);
  }
  if (!DrawnHere().values.contains(sequence)) {
    return currval_oid(fcinfo);
  }
  RequirePrivilege(sequence, ACL_USAGE | ACL_SELECT);
  return Int64GetDatum(DrawnHere().values.at(sequence));
}

Datum LastValue(FunctionCallInfo /*fcinfo*/) {
  const Oid sequence = DrawnHere().last;
  if (!OidIsValid(sequence) || get_rel_relkind(sequence) != RELKIND_SEQUENCE ||
      PostgresDefines(lastval, InvalidOid)) {
    DrawnHere().last = InvalidOid;
    return OidFunctionCall0(F_LASTVAL);  // a routed client may have brought a value
  }
  return DirectFunctionCall1(CurrentValue, ObjectIdGetDatum(sequence));
}

}  // namespace

bool HasDrawnValues() {
  return !DrawnHere().values.empty() || OidIsValid(DrawnHere().last);
}

void EndTransactionOfSequences() {
  g_ran_on_primary = !IsStandbyTransaction();
}

void ForgetDrawnValues() {
  DrawnHere() = {};
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_nextval) {
  return Int64GetDatum(pgquorum::fusion::server::NextValue(PG_GETARG_OID(0), true));
}

PGQUORUM_FUNCTION(pgquorum_fusion_next_identity) {
  return Int64GetDatum(pgquorum::fusion::server::NextValue(PG_GETARG_OID(0), false));
}

PGQUORUM_FUNCTION(pgquorum_fusion_currval) {
  return pgquorum::fusion::server::CurrentValue(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_fusion_lastval) {
  return pgquorum::fusion::server::LastValue(fcinfo);
}
