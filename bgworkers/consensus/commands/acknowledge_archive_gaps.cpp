// system.acknowledge_archive_gaps(): the gaps recorded so far no longer degrade the primary.
#include "bgworkers/consensus/registry.h"
#include "backup/archive/progress.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> AcknowledgeArchiveGaps(const FunctionCall& /*call*/, const NodeState& state) {
  const std::optional<archive::Progress> progress = archive::ReadProgress(state.cluster.records());
  if (!progress || progress->gap_serial <= archive::ReadAcknowledgedGap(state.cluster.records())) {
    return CommandPlan{};
  }
  return CommandPlan{failover::PutRecord{archive::kRecordSpace, archive::kAcknowledgedKey,
                                         std::to_string(progress->gap_serial), std::nullopt,
                                         std::nullopt}};
}

const RegisteredCommand kAcknowledgeArchiveGaps("acknowledge_archive_gaps", AcknowledgeArchiveGaps);

}  // namespace
}  // namespace pgquorum::consensus
