#include "extension/sharding/standby/reports.h"

#include "extension/sharding/commit_position.h"
#include "extension/sharding/standby/versions.h"
#include "extension/sharding/workers/worker.h"
#include "pgcommon/compat_stats.h"
#include "pgcommon/shmem.h"
#include "router/control.h"

extern "C" {
#include "postmaster/autovacuum.h"
#include "utils/timestamp.h"
}

#include <cinttypes>
#include <span>
#include <sstream>

namespace pgquorum::sharding {

void StandbyReports::AskAll(const char* sql) {
  for (auto& [name, member] : members_) {
    member.answer.clear();
  }
  static shared::NodeView view;  // too large for the stack
  for (const shared::MemberView& node :
       std::span(view.members, shmem::Attach()->node.Read(view) ? view.member_count : 0)) {
    if (node.role != shared::MemberRole::kStandby ||
        node.status == shared::MemberStatus::kUnknown ||
        node.status == shared::MemberStatus::kFailed) {
      continue;
    }
    Member& member = members_[node.name.data];
    bool answered = false;
    std::ignore = InTransaction([&] {
      answered = (member.link.is_open() && member.link.Run(sql, kSilenceMs)) ||
                 (member.link.OpenMember(node.name.data, router::kQueryShareName) &&
                  member.link.Run(sql, kSilenceMs));
    });
    if (answered) {
      member.answer = PQgetvalue(member.link.result(), 0, 0);
    }
  }
}

// Each commit only once: an adoption may have accepted its loss since.
void StandbyReports::Demand(int group, uint64 version, const std::string& report) {
  GroupCommit commit;
  int64 age_us = 0;
  if (std::istringstream(report) >> commit.timeline >> commit.lsn >> age_us &&
      (demanded_[group].first != version || demanded_[group].second < commit.lsn)) {
    demanded_[group] = {version, commit.lsn};
    commit.time_us = GetCurrentTimestamp() - age_us;
    DemandCommit(group, commit);
  }
}

// The watermark covers the commits under earlier versions.
void StandbyReports::CollectCommits(int group) {
  uint64 version = 0;
  std::ignore = InTransaction([&] { version = ReadVersions()[static_cast<Size>(group)].version; });
  if (version == 0) {
    return;
  }
  const char* sql =
      psprintf("SELECT pgquorum_internal.standby_commit(%d, %" PRIu64 ")", group, version);
  Demand(group, version, AskHere(sql).value_or(""));  // from before this server's promotion
  AskAll(sql);
  for (const auto& [name, member] : members_) {
    Demand(group, version, member.answer);
  }
}

void StandbyReports::CollectInserts() {
  if (!Shared().standbys_coordinate || !since_inserts_.Lap(autovacuum_naptime * 1000L)) {
    return;
  }
  AskAll("SELECT pgquorum_internal.inserted_rows()");
  for (auto& [name, member] : members_) {
    if (member.answer.empty()) {
      continue;
    }
    std::map<Oid, int64> earlier = std::exchange(member.inserted, {});
    std::istringstream rows(member.answer);
    for (Oid table = InvalidOid; rows >> table && rows >> member.inserted[table];) {
      // A lower count has been reset.
      const int64 total = member.inserted[table];
      const int64 added = total - (total < earlier[table] ? 0 : earlier[table]);
      std::ignore = InTransaction([&] {
        if (added > 0 && FindTable(table)) {
          compat::AddRowCounts({.database = MyDatabaseId, .table = table, .changed = added});
        }
      });
    }
  }
}

}  // namespace pgquorum::sharding
