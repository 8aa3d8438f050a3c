// Nodes of a healthy cluster of three, and a consensus worker that answers when it is told to.
#pragma once

#include <map>
#include <set>
#include <string>

#include "monitoring/http/node.h"
#include "monitoring/http/view_cache.h"

namespace pgquorum::http::test {

inline constexpr uint64_t kWalEnd = uint64_t{100} << 20;

inline Node NodeOfThree(const std::string& name) {
  Node node;
  node.name = name;
  node.cluster = "demo";
  node.running = node.worker_alive = node.admits_clients = node.has_quorum = true;
  node.primary = node.raft_leader = "one";
  node.flush_lsn = node.replay_lsn = kWalEnd;
  node.gate_open = name == "one";
  node.in_recovery = node.streaming = name != "one";
  for (const char* each : {"one", "two", "three"}) {
    Member& member = node.members.emplace_back();
    member.name = each;
    member.health = Health::kHealthy;
    member.has_details = true;
    member.streaming = member.name != "one";
    member.role = member.streaming ? Role::kStandby : Role::kPrimary;
    member.upstream = member.streaming ? "one" : "";
    member.synchronous = member.name == "two";
    member.flush_lsn = member.replay_lsn = kWalEnd;
  }
  return node;
}

inline Node Primary() {
  return NodeOfThree("one");
}

inline Node Standby() {
  return NodeOfThree("two");
}

inline Node InStandbyCluster(const std::string& name) {
  Node node = NodeOfThree(name);
  node.primary = "";
  node.gate_open = false;
  node.in_recovery = node.streaming = true;
  for (Member& member : node.members) {
    member.role = Role::kStandby;
    member.upstream = "";
    member.synchronous = false;
    member.streaming = member.follows_partner = true;
  }
  return node;
}

class FakeWorker : public ViewFetcher {
 public:
  bool Start(const std::string& view) override { return !full && asked.insert(view).second; }

  std::optional<Result<Rows>> Poll(const std::string& view) override {
    if (silent) {
      return std::nullopt;
    }
    asked.erase(view);
    return views.contains(view) ? Result<Rows>(views[view])
                                : Status::Error("0A000", "unknown view");
  }

  bool full = false;
  bool silent = false;
  std::map<std::string, Rows> views;
  std::set<std::string> asked;
};

}  // namespace pgquorum::http::test
