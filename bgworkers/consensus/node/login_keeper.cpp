#include "pgcommon/pg.h"

extern "C" {
#include "postmaster/postmaster.h"
}

#include <fstream>
#include <utility>

#include "bgworkers/consensus/login_attempt.h"
#include "bgworkers/consensus/member_conninfo.h"
#include "bgworkers/consensus/node/login_keeper.h"
#include "bgworkers/consensus/node/peer_links.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/policy/probe_policy.h"

namespace pgquorum::consensus {

using failover::NodeId;
using failover::TimeNs;

namespace {

constexpr TimeNs kQueueLookInterval = 100 * failover::kMs;
// Longer than a complaint can be old.
constexpr TimeNs kCrowdMemory = 2 * failover::kWatchInterval;
// More than the members' own attempts, and less than the shortest accept queue.
constexpr uint32_t kCrowd = 16;

bool OwnPortIsCrowded() {
  for (const char* path : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream file(path);
    std::string line;
    std::getline(file, line);  // the headings
    // Listeners come first, and what follows them can be megabytes.
    for (std::optional<ListenQueue> queue;
         std::getline(file, line) && (queue = ParseListenQueue(line));) {
      if (queue->port == PostPortNumber && queue->waiting >= kCrowd) {
        return true;
      }
    }
  }
  return false;
}

}  // namespace

bool LoginKeeper::Step(TimeNs now) {
  if (!node_.current() || !node_.cluster().created()) {
    return false;
  }
  const failover::CoordinatorInputs in = failover::WithoutRaft(node_.cluster(), node_.peers(), now);
  for (const failover::LoginOrder& order : prober_.Step(in)) {
    Begin(order);
  }
  std::erase_if(threads_, [&](const auto& thread) {
    return in.cluster.FindMember(thread.first) == nullptr && !running_.contains(thread.first);
  });
  failover::Logins next{prober_.Last(), Crowded(in)};
  if (next == logins_) {
    return false;
  }
  LogChanges(next);
  logins_ = std::move(next);
  return true;
}

void LoginKeeper::Begin(const failover::LoginOrder& order) {
  // Its entry follows a move a moment later.
  failover::Member member = *node_.cluster().FindMember(order.node);
  member.info = ReportedInfo(node_.State(), member);
  LoginAttempt attempt{MemberConninfo(node_.cluster(), member, kProbeApplication), order.thorough,
                       failover::LoginCheckTime(node_.cluster().settings())};
  const auto [thread, is_new] = threads_.try_emplace(order.node);
  if (is_new) {
    thread->second.Start("pgq-login");
  }
  running_.insert(order.node);
  thread->second.Submit([this, id = order.node, attempt = std::move(attempt)] {
    node_.inbox().Post(Inbox::Kind::kAnswer, [this, id, result = TryLogin(attempt, stop_)] {
      prober_.Finish(id, result.outcome, result.error);
      running_.erase(id);
    });
  });
}

// Looked at only while somebody gets no connection.
bool LoginKeeper::Crowded(const failover::CoordinatorInputs& in) {
  const auto unanswered = [](const failover::Attempt& attempt) {
    return attempt.login->outcome == failover::LoginOutcome::kUnreachable;
  };
  if (in.now >= queue_look_at_ && std::ranges::any_of(AttemptsAt(in, node_.self()), unanswered)) {
    queue_look_at_ = in.now + kQueueLookInterval;
    crowded_until_ = OwnPortIsCrowded() ? in.now + kCrowdMemory : crowded_until_;
  }
  return in.now < crowded_until_;
}

void LoginKeeper::LogChanges(const failover::Logins& next) const {
  for (const auto& [id, login] : next.last) {
    const auto before = logins_.last.find(id);
    if (login.lasting && (before == logins_.last.end() || !before->second.lasting)) {
      ereport(LOG, (errmsg("pgquorum: could not log in to node %s: %s",
                           node_.cluster().NameOf(id).c_str(), login.error.c_str())));
    }
  }
}

}  // namespace pgquorum::consensus
