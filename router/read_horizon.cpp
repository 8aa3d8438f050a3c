#include "router/read_horizon.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kHorizonStartMs = 1000;
constexpr int64_t kHorizonLingerMs = 60'000;

uint32_t OlderXid(uint32_t a, uint32_t b) {
  return a == 0 || static_cast<int32_t>(b - a) < 0 ? b : a;
}

}  // namespace

bool ReadHorizon::Request() {
  const int64_t now = platform_.NowMs();
  const ControlLink* primary = view_.primary();
  if (now >= hold_until_ms_ && primary != nullptr && primary->serves_sessions() &&
      view_.links().size() > 1) {
    wait_until_ms_ = now + kHorizonStartMs;
  }
  hold_until_ms_ = now + kHorizonLingerMs;
  return now >= wait_until_ms_;
}

// Without a primary nothing is removed, and release 0.2.0 has no part in this.
bool ReadHorizon::Covers(uint64_t standby) const {
  const ControlLink* link = view_.Find(standby);
  if (link_ == nullptr || link == nullptr || !link->status() || !link->status()->horizon) {
    return true;
  }
  const auto found = included_.find(standby);
  return found != included_.end() && found->second && link->status()->position >= found->second;
}

void ReadHorizon::Tick(const std::function<bool(uint64_t)>& is_read) {
  const ControlLink* primary = view_.primary();
  if (std::ranges::any_of(view_.links(), [&](const auto& entry) { return is_read(entry.first); })) {
    hold_until_ms_ = platform_.NowMs() + kHorizonLingerMs;
  }
  const bool holds =
      platform_.NowMs() < hold_until_ms_ && primary != nullptr && primary->serves_sessions();
  if (link_ != nullptr && (!holds || link_->node().id != primary->node().id)) {
    link_->Close();
    link_.reset();
  }
  if (holds && link_ == nullptr) {
    link_ = std::make_unique<ControlLink>(platform_, view_.own().node().id, primary->node(), [] {});
  }
  if (link_ != nullptr) {
    link_->Tick();
  }
  if (link_ == nullptr || !link_->serves_sessions()) {
    included_.clear();
  } else if (!asked_) {
    Send(is_read);
  }
}

void ReadHorizon::Send(const std::function<bool(uint64_t)>& is_read) {
  uint32_t oldest = 0;
  for (const auto& [id, link] : view_.links()) {
    const uint32_t horizon = link->status() ? link->status()->horizon.value_or(0) : 0;
    if (horizon != 0 && (is_read(id) || (link->node().takes_reads && !link->node().lags))) {
      oldest = OlderXid(oldest, horizon);
      included_.try_emplace(id);
    } else {
      included_.erase(id);
    }
  }
  if (std::ranges::all_of(included_, [this](const auto& entry) { return Covers(entry.first); })) {
    wait_until_ms_ = 0;
  }
  asked_ = true;
  link_->Ask(ControlBody(Topic::kHorizon, oldest), [this](std::optional<std::string_view> answer) {
    asked_ = false;
    for (auto& [id, position] : included_) {
      position = position ? position : Decode<WalPosition>(answer.value_or(""));
    }
  });
}

}  // namespace pgquorum::router
