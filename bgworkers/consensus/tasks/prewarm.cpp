// Standbys that could take over keep the primary's hot blocks in shared buffers. They fetch its
// list in rounds, slice by slice, and load what they lack.
#include <algorithm>
#include <optional>
#include <utility>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/postgres/postgres_buffers.h"

namespace pgquorum::consensus {
namespace {

class PrewarmTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const failover::TimeNs interval = state.cluster.settings().prewarm_interval;
    const failover::Member* self = state.cluster.FindMember(state.self);
    const LocalServer& server = host.server();
    const bool enabled = interval != 0 && self != nullptr && self->data();
    const bool primary = enabled && server.facts().pg == failover::PgState::kPrimary;
    const bool candidate = enabled && !primary && self->info.voting && self->info.priority > 0 &&
                           server.facts().apply_delay_ms == 0;
    host.Gossip(caches::kHotBlocksTopic, primary ? std::to_string(HotBlocksFingerprint()) : "");
    if (!candidate) {
      warmth_.reset();
    }
    if (candidate && server.postgres().hot_standby_active && !state.cluster.recruiting() &&
        state.cluster.appointment().settled) {
      Follow(state, host, interval);
    } else {
      Abandon();
      paused_since_ = 0;
    }
    host.Gossip(caches::kWarmthTopic, warmth_ ? Encode(*warmth_) : "");
    if (!enabled) {
      return failover::kNever;
    }
    return state.Now() + (round_ ? kRoundPoll : std::clamp(interval, kRoundPoll, kLongestSleep));
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    const std::optional<uint32_t> first = caches::DecodeSliceRequest(request);
    if (!first) {
      return std::nullopt;
    }
    if (Status allowed = CheckCallerHasData(state, caller); !allowed.ok()) {
      return allowed;
    }
    return Encode(ListHotBlocks(*first));
  }

 private:
  static constexpr int kAnswerTimeoutMs = 5000;
  // Also the pace of the slices.
  static constexpr failover::TimeNs kRoundPoll = 100 * failover::kMs;
  static constexpr failover::TimeNs kLongestSleep = 5000 * failover::kMs;

  void Follow(const NodeState& state, TaskHost& host, failover::TimeNs interval) {
    const failover::NodeId primary = state.cluster.appointment().node;
    if (round_ || paused_since_ == 0) {
      paused_since_ = state.Now();
    }
    if (!round_) {
      const std::string_view offer = state.Gossip(primary, caches::kHotBlocksTopic);
      if (!offer.empty() && state.Now() - paused_since_ >= interval) {
        BeginIfChanged(host, primary, offer);
      }
    } else if (loader_.running()) {
      Report(loader_.Continue());
    } else if (const Outcome answer = question_.Take()) {
      TakeSlice(host, primary, *answer);
    }
    if (round_ && !question_.open() && !loader_.running()) {
      Finish(round_->warmth(), loader_.loaded());
    }
  }

  void BeginIfChanged(TaskHost& host, failover::NodeId primary, std::string_view offer) {
    if (offer != fingerprint_) {
      fingerprint_ = offer;
      rounds_left_ = caches::RoundsPerChange(BufferCount());
    }
    if (rounds_left_ > 0) {
      round_.emplace(EstimateSpareBuffers());
      loader_ = {};
      question_.Ask(host.peer_transport(), primary, caches::SliceRequest(0), kAnswerTimeoutMs);
    }
  }

  void TakeSlice(TaskHost& host, failover::NodeId primary, const Result<std::string>& answer) {
    const auto slice = answer.ok() ? caches::DecodeSlice(answer.value()) : std::nullopt;
    if (!slice || !round_) {
      return Abandon();
    }
    for (const caches::Block& block : slice->blocks) {
      round_->Add(block, KeepBlock(block));
    }
    if (slice->next != 0) {
      question_.Ask(host.peer_transport(), primary, caches::SliceRequest(slice->next),
                    kAnswerTimeoutMs);
    } else if (const std::vector<caches::Block> loads = round_->TakeLoads(); !loads.empty()) {
      Report(loader_.Start(loads));
    }
  }

  void Finish(caches::Warmth found, uint32_t loaded) {
    found.cached_blocks += loaded;
    warmth_ = found;
    rounds_left_ = loaded == 0 ? 0 : rounds_left_ - 1;
    round_.reset();
  }

  // The round is repeated after the pause.
  void Abandon() {
    question_ = {};
    loader_.Stop();
    round_.reset();
  }

  void Report(const Status& status) {
    if (!status.ok()) {
      Abandon();
      if (std::exchange(last_error_, status.message()) != status.message()) {
        LogLine("prewarming has failed: " + last_error_);
      }
    }
  }

  std::string fingerprint_;  // of the primary's cache, at the start of the last round
  uint32_t rounds_left_ = 0;
  failover::TimeNs paused_since_ = 0;
  std::optional<caches::PrewarmRound> round_;
  PeerQuestion question_;
  BlockLoader loader_;
  std::optional<caches::Warmth> warmth_;
  std::string last_error_;
};

const RegisteredTask<PrewarmTask> kPrewarmTask;

}  // namespace
}  // namespace pgquorum::consensus
