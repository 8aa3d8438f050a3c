#include "bgworkers/consensus/tasks/stale_feedback.h"

#include <map>
#include <utility>
#include <vector>

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"

namespace pgquorum::consensus {
namespace {

using failover::TimeNs;

// The primary lists the names of the slots, each between commas.
constexpr char kStaleFeedbackTopic[] = "stale_feedback";

class StaleFeedbackTask final : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (state.Now() < due_) {
      return due_;
    }
    due_ = state.Now() + kInterval;
    const Result<std::vector<SlotFact>> slots =
        OwnReport(state).pg == failover::PgState::kPrimary ? ListSlots() : std::vector<SlotFact>();
    if (slots.ok()) {
      host.Gossip(kStaleFeedbackTopic, Expire(slots.value(), state));
    }
    return due_;
  }

 private:
  static constexpr TimeNs kInterval = 1000 * failover::kMs;

  // Returns the gossip.
  std::string Expire(const std::vector<SlotFact>& slots, const NodeState& state) {
    const failover::Settings& settings = state.cluster.settings();
    const std::map<std::string, TimeNs> before = std::exchange(unused_since_, {});
    std::string stale;
    for (const SlotFact& slot : slots) {
      if (!slot.physical || !slot.holds_rows || slot.active_pid != 0 ||
          !slot.name.starts_with(SlotName("")) || slot.name.starts_with(kOwnSlotPrefix)) {
        continue;
      }
      const TimeNs since = before.contains(slot.name) ? before.at(slot.name) : state.Now();
      if (state.Now() - since >= settings.feedback_timeout && ForgetFeedback(slot.name).ok()) {
        LogLine("slot \"" + slot.name + "\" holds back vacuum no longer: its standby is away");
        continue;
      }
      unused_since_[slot.name] = since;
      stale += state.Now() - since >= settings.dead_voter_timeout ? "," + slot.name + "," : "";
    }
    return stale;
  }

  std::map<std::string, TimeNs> unused_since_;  // by slot
  TimeNs due_ = 0;
};

const RegisteredTask<StaleFeedbackTask> kStaleFeedbackTask;

}  // namespace

bool HoldsBackVacuum(const NodeState& state, const std::string& node) {
  return state.Gossip(state.cluster.appointment().node, kStaleFeedbackTopic)
             .find("," + SlotName(node) + ",") != std::string_view::npos;
}

}  // namespace pgquorum::consensus
