// Runs the steps of sql/sharding/moves.sql, each in a distributed transaction, and rests between
// them.
#include "extension/sharding/workers/worker.h"
#include "pgcommon/ask.h"
#include "pgcommon/boundary.h"

namespace pgquorum::sharding {
namespace {

constexpr long kFailurePauseMs = 500;
constexpr long kLongestRestMs = 5000;

// How long to rest; negative when no work is left.
long StepMover() {
  const Stopwatch worked = Stopwatch::Started();
  long percent = -1;
  const Status status = InTransaction([&] {
    const char* share = pg::AskAsSuperuser("SELECT pgquorum_internal.move_step()");
    percent = share == nullptr ? -1 : strtol(share, nullptr, 10);
  });
  if (!status.ok()) {
    const std::string sqlstate(status.sqlstate());
    std::ignore = InTransaction([&] {
      pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.move_failed(%s, %s)",
                                  quote_literal_cstr(sqlstate.c_str()),
                                  quote_literal_cstr(status.message().c_str())));
    });
  }
  if (!status.ok() || percent == 0) {
    return kFailurePauseMs;
  }
  return percent < 0 ? -1
                     : Min(worked.ElapsedUs() * (100 - percent) / percent / 1000, kLongestRestMs);
}

}  // namespace

}  // namespace pgquorum::sharding

PGQUORUM_EXPORT void pgquorum_sharding_mover_main(Datum database) {
  using namespace pgquorum;
  sharding::BecomeWorker(DatumGetObjectId(database), &sharding::CoordinatorSlot::mover_pid);
  // A step holds the lock that schema changes wait for.
  SetConfigOption("pgquorum.shard_timeout", "2s", PGC_SUSET, PGC_S_OVERRIDE);
  for (long rest_ms = 0; rest_ms >= 0;) {
    for (const auto rested = sharding::Stopwatch::Started(); !rested.HasRun(Max(rest_ms, 1));) {
      sharding::IdleFor(Max(rested.LeftOf(rest_ms), 1));
    }
    rest_ms = pg::Boundary([]() -> pgquorum::Result<long> { return sharding::StepMover(); });
  }
}
