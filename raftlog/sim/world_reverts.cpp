// Machines that are reverted to a snapshot: the disk is intact, and lacks what the node has
// promised since. No protocol keeps such a node from voting before somebody tells it. So the world
// keeps it out of elections until its log is as up-to-date again, and away from leaders that it had
// outlived. The rest is the core's job: to commit nothing wrong, and to catch up.
#include <string>

#include "raftlog/sim/world.h"

#include "base/pure.h"

namespace pgquorum::raft::sim {

void World::PlanRevert(Node& node) {
  node.core->SetFitToLead(!IsReverted(node));
  node.image.reset();
  if (plan_.reverts && chaos_ && !node.spoiled && !LacksEntries(node)) {
    node.image = node.disk->TakeImage();
    ScheduleRevert(node, now_ + random_.Between(20'000, 800'000));
  }
}

void World::ScheduleRevert(Node& node, uint64_t time) {
  OnNode(node.id, time, [this](Node& victim) { Revert(victim); });
}

void World::Revert(Node& node) {
  const Node* leader = Leader();
  if (!chaos_ || !node.image || !MaySpoil() || leader == nullptr ||
      leader->core->term() < node.core->term()) {
    return;
  }
  Trace("reverted " + std::to_string(node.id.value()));
  coverage_.Hit(Point::kReverted);
  node.forgotten_term = node.core->term();
  Down(node, MemoryLoss::kAll);
  node.disk->Revert(*node.image);
  checker_.OnRevert(node.id);
}

bool World::IsReverted(const Node& node) {
  return node.disk->behind() || node.disk->term() < node.forgotten_term;
}

bool World::LacksEntries(const Node& node) {
  return IsReverted(node) || (node.core != nullptr && node.core->refilling());
}

bool World::IsShielded(const Node& node, const Message& message) {
  const bool asks = message.kind == MessageKind::kVote || message.kind == MessageKind::kPreVote;
  return message.term < node.forgotten_term ||
         (asks && (IsReverted(node) || message.term == node.forgotten_term));
}

}  // namespace pgquorum::raft::sim
