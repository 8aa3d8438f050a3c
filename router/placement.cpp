#include "router/placement.h"

#include <algorithm>

#include "router/bug.h"

#include "base/pure.h"

namespace pgquorum::router {

Wish Placement::ForLogin() const {
  return {.identity = identity_,
          .purpose = read_port_ ? Purpose::kReadOnly : Purpose::kReadWrite,
          .read = {.min_position = position_}};
}

Routing Placement::RoutingOf(const SessionState& state) const {
  if (state.splitting == Splitting::kDefault) {
    return context_.view.topology().routing;
  }
  return state.splitting == Splitting::kOn ? Routing::kSplit : Routing::kPrimary;
}

Wish Placement::ForRequest(const SessionState& state, const RequestOutline& request,
                           std::string_view first_sql) const {
  Wish wish = ForLogin();
  std::optional<Workload> target = redirected_;
  const Routing routing = read_port_ || !request.repeatable ? Routing::kPrimary : RoutingOf(state);
  wish.read.with_primary = routing == Routing::kAllInstances;
  if (wish.read.with_primary ||
      (routing == Routing::kSplit && Classify(first_sql) == QueryClass::kRead)) {
    wish.purpose = wish.read.with_primary ? Purpose::kInstance : Purpose::kReadAttempt;
    target =
        target ? target : context_.redirects.Find(RedirectMemory::KeyOf(*identity_, request.sql));
  }
  wish.primary_only = target == Workload::kAuto || state.read_from_leader ||
                      (!state.pin.empty() && !read_port_) ||
                      (wish.read.with_primary && context_.platform.NowMs() < migrates_until_ms_);
  wish.read.workload =
      state.workload == Workload::kAuto ? target.value_or(Workload::kAuto) : state.workload;
  wish.read.min_position = MinPosition(state);
  wish.read.may_wait = request.repeatable && !retrying();
  wish.read.followed_table = wish.read.with_primary ? affinity_.table() : 0;
  wish.node = node_;
  return wish;
}

WalPosition Placement::MinPosition(const SessionState& state) const {
  if (node_ != 0) {
    return {};  // the transaction has its snapshot there
  }
  if (state.read_your_writes == ReadYourWrites::kOff || PGQUORUM_ROUTER_BUG(kPositionIgnored)) {
    return awaited_;
  }
  const bool of_role = state.read_your_writes == ReadYourWrites::kRole;
  return std::max(
      {position_, awaited_, of_role ? context_.role_commits[identity_->role_oid] : WalPosition()});
}

const char* Placement::AffinityName(const SessionState& state) const {
  if (RoutingOf(state) != Routing::kAllInstances) {
    return "";
  }
  if (context_.platform.NowMs() < migrates_until_ms_) {
    return "schema change";
  }
  return affinity_.table() != 0 ? "hot pages" : "";
}

void Placement::NoteChanges(std::span<const ChangedPage> pages) {
  const int64_t now_ms = context_.platform.NowMs();
  affinity_.NoteHotTable(context_.heat.Note(pages, now_ms));
  context_.heat.NoteFollower(affinity_.table(), now_ms);
}

void Placement::NoteSeen(WalPosition position, bool on_standby) {
  position_ = std::max(position_, position);
  seen_on_standby_ = on_standby ? position : WalPosition();
}

void Placement::NoteCommit(WalPosition position) {
  position_ = std::max(position_, position);
  WalPosition& of_role = context_.role_commits[identity_->role_oid];
  of_role = std::max(of_role, position);
}

void Placement::NoteRetry(uint64_t text_key, std::optional<Workload> target) {
  if (target) {
    context_.redirects.Remember(text_key, *target);
  }
  ++context_.counters.redirects;
  // The read port tries another standby first.
  if (++retries_ > 1) {
    redirected_ = Workload::kAuto;
  } else if (!read_port_) {
    redirected_ = target.value_or(Workload::kAuto);
  }
}

void Placement::NoteRedirect(Workload target) {
  ++context_.counters.redirects;
  redirected_ = target;
}

void Placement::NoteAnswer(bool placed) {
  retries_ = 0;
  node_ = 0;
  if (placed) {
    redirected_.reset();
  }
}

}  // namespace pgquorum::router
