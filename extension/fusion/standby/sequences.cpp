// nextval(), currval() and lastval() on a standby instance. Values come from ranges that the
// primary reserves, which grow with use and are shared by the instance's sessions.
#include "extension/fusion/engine/engine.h"

#include <optional>
#include <unordered_map>

#include "extension/fusion/instance/primary_calls.h"
#include "extension/fusion/standby/standby_plans.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "commands/sequence.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint32_t kRangeGrowth = 8;

// What this session has drawn here; PostgreSQL knows the rest.
struct Drawn {
  std::unordered_map<Oid, int64_t> values;
  Oid last = InvalidOid;
};
Drawn& DrawnHere() {
  static Drawn drawn;
  return drawn;
}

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

int64_t NextValue(Oid sequence, bool checks_privilege) {
  LockRelationOid(sequence, RowExclusiveLock);
  if (!WritesOnStandby() || !UserMayWrite() || get_rel_relkind(sequence) != RELKIND_SEQUENCE) {
    DrawnHere().values.erase(sequence);
    DrawnHere().last = InvalidOid;
    return nextval_internal(sequence, checks_privilege);
  }
  if (checks_privilege) {
    RequirePrivilege(sequence, ACL_USAGE | ACL_UPDATE);
  }
  Engine& engine = Use();
  return pg::Boundary([&]() -> Result<int64_t> {
    Result<int64_t> value = Draw(engine, sequence);
    if (value.ok()) {
      DrawnHere().values[sequence] = value.value();
      DrawnHere().last = sequence;
    }
    return value;
  });
}

std::optional<int64_t> CurrentValue(Oid sequence) {
  if (!DrawnHere().values.contains(sequence)) {
    return std::nullopt;
  }
  RequirePrivilege(sequence, ACL_USAGE | ACL_SELECT);
  return DrawnHere().values.at(sequence);
}

}  // namespace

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
  const std::optional<int64_t> value = pgquorum::fusion::server::CurrentValue(PG_GETARG_OID(0));
  return value ? Int64GetDatum(*value) : currval_oid(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_fusion_lastval) {
  namespace server = pgquorum::fusion::server;
  const std::optional<int64_t> value = server::CurrentValue(server::DrawnHere().last);
  return value ? Int64GetDatum(*value) : lastval(fcinfo);
}
