// What the resolver asks the coordinating standbys about their writes.
#pragma once

#include "extension/sharding/session/link.h"

#include <map>
#include <string>

namespace pgquorum::sharding {

// Why sessions must wait for CollectCommits() before they use the group; null if they need not.
const char* PendingCheck(int group);

class StandbyReports {
 public:
  StandbyReports() { OwnSlot().awaited_standby = 0; }  // an earlier resolver may have left one

  // Before a new connection to the group, which may have gone back in time.
  void CollectCommits(int group);
  // So that autovacuum analyzes the tables that standbys fill.
  void CollectInserts();

 private:
  struct Member {
    Link link;
    bool silent = false;
    std::map<Oid, int64> inserted;  // as last reported
  };

  // The answers by member. It warns once of a live standby that gives none.
  std::map<std::string, std::string> AskAll(const char* sql);
  void Demand(int group, uint64 version, const std::string& report);

  std::map<std::string, Member> members_;
  std::map<int, std::pair<uint64, XLogRecPtr>> demanded_;  // by group, with the catalog version
  Stopwatch since_inserts_ = Stopwatch::Started();
};

}  // namespace pgquorum::sharding
