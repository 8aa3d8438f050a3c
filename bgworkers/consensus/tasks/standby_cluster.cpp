// Keeps the records of a standby cluster that only a primary would otherwise move.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "bgworkers/consensus/task.h"
#include "backup/records.h"
#include "cluster/policy/failover_slots.h"

namespace pgquorum::consensus {
namespace {

// Both clusters run one archive_command, so this one goes on where the other stops. A repository
// is one cluster's own, and so is its position.
std::optional<failover::PutRecord> MirrorArchive(const NodeState& state) {
  const failover::RecordStore& records = state.cluster.records();
  const failover::PartnerStatus* partner = PartnerLeader(state.peers, state.Now());
  const failover::Record* own = records.Find(archive::kRecordSpace, archive::kProgressKey);
  if (partner == nullptr || ArchiveModeInForce() == ArchiveMode::kOff ||
      backup::ReadRepository(records) ||
      partner->archive_progress == (own != nullptr ? own->value : "")) {
    return std::nullopt;
  }
  return failover::PutRecord{archive::kRecordSpace, archive::kProgressKey,
                             partner->archive_progress, std::nullopt, std::nullopt};
}

class StandbyClusterTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (state.cluster.pair().role != failover::PairRole::kStandby) {
      return failover::kNever;
    }
    if (state.current && state.IsLeader() && !proposing_) {
      // Logical slots from its time as the primary cluster would hold WAL for ever.
      std::optional<failover::PutRecord> write = slots::NextWrite(state.cluster.records(), {});
      write = write ? write : MirrorArchive(state);
      if (write) {
        write->epoch = state.cluster.highest_epoch();
        proposing_ = true;
        host.Propose(*write, [this](const Status&) { proposing_ = false; });
      }
    }
    return state.Now() + 500 * failover::kMs;
  }

 private:
  bool proposing_ = false;
};

const RegisteredTask<StandbyClusterTask> kStandbyClusterTask;

}  // namespace
}  // namespace pgquorum::consensus
