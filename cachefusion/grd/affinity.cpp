#include "cachefusion/grd/affinity.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr double kForgotten = 0.5;  // less than one access: the counter goes

}  // namespace

void Affinity::Count(Bucket bucket, InstanceId user) {
  Use& use = counts_[bucket];
  use.users[user] += 1.0;
  use.recent += 1.0;
  ++requests_;
}

void Affinity::Hear(InstanceId master, MasterLoad load) {
  if (load.capacity != 0) {
    masters_.try_emplace(master, Master{load, load.requests}).first->second.load = load;
  } else {
    masters_.erase(master);
  }
}

// Whether no other user would have the lead over that master.
bool Affinity::WouldStay(Bucket bucket, InstanceId master) const {
  const double limit = options_.lead * CountOf(bucket, master);
  return std::ranges::all_of(counts_.at(bucket).users,
                             [&](const auto& e) { return e.first == master || e.second < limit; });
}

// The busiest bucket whose new master would have less to do than this one has now. So no bucket
// comes back while the load stays.
std::optional<BucketMove> Affinity::Rebalance() const {
  if (options_.capacity == 0) {
    return std::nullopt;
  }
  double own = 0;
  for (const auto& [bucket, use] : counts_) {
    own += use.recent;
  }
  double all = own;
  auto capacity = static_cast<double>(options_.capacity);
  const double own_load = own / capacity;
  for (const auto& [id, master] : masters_) {
    all += master.recent();
    capacity += static_cast<double>(master.load.capacity);
  }
  if (options_.imbalance == 0 || own_load <= (1 + options_.imbalance) * all / capacity) {
    return std::nullopt;
  }
  std::optional<BucketMove> move;
  double most = options_.remote_accesses;
  for (const auto& [bucket, use] : counts_) {
    const double requests = use.recent;
    double least = own_load;
    for (const auto& [id, master] : masters_) {
      const double after = (master.recent() + requests) / static_cast<double>(master.load.capacity);
      if (requests > most && after < least && WouldStay(bucket, id)) {
        least = after;
        move = {bucket, id};
      }
    }
    most = least < own_load ? requests : most;
  }
  return move;
}

double Affinity::CountOf(Bucket bucket, InstanceId user) const {
  auto users = counts_.find(bucket);
  if (users == counts_.end()) {
    return 0;
  }
  auto count = users->second.users.find(user);
  return count == users->second.users.end() ? 0 : count->second;
}

std::vector<BucketMove> Affinity::Interval(InstanceId self) {
  std::vector<std::pair<double, BucketMove>> found;
  if (const std::optional<BucketMove> move = Rebalance()) {
    found.emplace_back(counts_.at(move->bucket).recent, *move);
  }
  for (auto& [id, master] : masters_) {
    master.requests_before = master.load.requests;
  }
  for (auto bucket = counts_.begin(); bucket != counts_.end();) {
    bucket->second.recent = 0;
    auto& users = bucket->second.users;
    double own = 0;
    std::pair<double, InstanceId> best{0, InstanceId()};
    for (auto& [user, count] : users) {
      if (user == self) {
        own = count;
      } else if (count > best.first) {
        best = {count, user};
      }
    }
    if (options_.follow_users && best.first > options_.remote_accesses &&
        best.first >= options_.lead * own) {
      found.push_back({best.first, {bucket->first, best.second}});
    }
    for (auto user = users.begin(); user != users.end();) {
      user->second *= options_.decay;
      user = user->second < kForgotten ? users.erase(user) : std::next(user);
    }
    bucket = users.empty() ? counts_.erase(bucket) : std::next(bucket);
  }
  std::stable_sort(found.begin(), found.end(),
                   [](const auto& a, const auto& b) { return a.first > b.first; });
  std::vector<BucketMove> moves;
  moves.reserve(found.size());
  for (const auto& [count, move] : found) {
    moves.push_back(move);
  }
  return moves;
}

}  // namespace pgquorum::fusion
