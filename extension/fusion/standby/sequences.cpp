// The sequence functions of an instance. On a standby, values come from ranges that the
// primary reserves, which grow with use and are shared by the instance's sessions.
#include "extension/fusion/engine/engine.h"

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
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "extension/hooks/builtin_table.h"
#include "extension/hooks/events.h"
#include "extension/member/standby_sequences.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/sequence_state.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint32_t kRangeGrowth = 8;
constexpr uint32_t kSingleDraws = 16;

uint32_t g_passed_ranges = 0;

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

// A session's values never go back, although a routed one comes from other instances. If it is past
// the range it gets single values, and a new range only for many: each one dropped leaves a gap.
Result<int64_t> Draw(Engine& engine, Oid sequence) {
  const std::optional<int64_t> last = member::standby_sequences::LastValueOfSession(sequence);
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
    if (range.left > 0 && ++g_passed_ranges % kSingleDraws == 0) {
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

int64_t DrawOnInstance(Oid sequence) {
  Engine& engine = Use();
  int64_t drawn = 0;
  CallUntilServed(sequence, [&] {
    const Result<int64_t> value = Draw(engine, sequence);
    drawn = value.ok() ? value.value() : 0;
    return value.status();
  });
  return drawn;
}

Datum SetSequenceValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = PG_GETARG_OID(0);
  if (!WritesOnStandby() || !member::standby_sequences::IsServedByPrimary(sequence)) {
    const Datum result = next(fcinfo);
    if (get_rel_persistence(sequence) != RELPERSISTENCE_TEMP) {
      VoidSequenceRanges();
    }
    return result;
  }
  member::standby_sequences::RequirePrivilege(sequence, ACL_UPDATE);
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
    member::standby_sequences::NoteSetValue(sequence, value);
  }
  return Int64GetDatum(value);
}

}  // namespace

void WrapSequencesOfInstance() {
  member::standby_sequences::AddSource({WritesOnStandby, DrawOnInstance});
  hooks::AroundBuiltin<hooks::Layer::kFusion, F_SETVAL_REGCLASS_INT8, SetSequenceValue>();
  hooks::AroundBuiltin<hooks::Layer::kFusion, F_SETVAL_REGCLASS_INT8_BOOL, SetSequenceValue>();
}

void ForgetDrawnValues() {
  g_passed_ranges = 0;
}

}  // namespace pgquorum::fusion::server
