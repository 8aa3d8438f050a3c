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
namespace {

// Valid until the next call.
std::span<const shared::MemberView> ClusterMembers() {
  static shared::NodeView view;  // too large for the stack
  return {view.members, shmem::Attach()->node.Read(view) ? view.member_count : 0};
}

}  // namespace

const char* PendingCheck(int group) {
  const GroupSlot& slot = SlotOfGroup(group);
  if (slot.seen_start_us == slot.collected_start_us ||
      ReadVersions()[static_cast<Size>(group)].version == 0) {
    return nullptr;
  }
  const char* reason = "the resolver has yet to check its new primary";
  const uint64 awaited = OwnSlot().awaited_standby;
  for (const shared::MemberView& node : ClusterMembers()) {
    if (awaited != 0 && node.raft_node_id == awaited) {
      return psprintf("%s, and waits for standby \"%s\"", reason, node.name.data);
    }
  }
  return reason;
}

std::map<std::string, std::string> StandbyReports::AskAll(const char* sql) {
  std::map<std::string, std::string> answers;
  for (const shared::MemberView& node : ClusterMembers()) {
    if (node.role != shared::MemberRole::kStandby ||
        node.status == shared::MemberStatus::kUnknown ||
        node.status == shared::MemberStatus::kFailed) {
      continue;
    }
    Member& member = members_[node.name.data];
    bool answered = false;
    OwnSlot().awaited_standby = node.raft_node_id;
    std::ignore = InTransaction([&] {
      answered = (member.link.is_open() && member.link.Run(sql, kSilenceMs)) ||
                 (member.link.OpenMember(node.name.data, router::kQueryShareName) &&
                  member.link.Run(sql, kSilenceMs));
      if (!std::exchange(member.silent, !answered) && !answered) {
        ereport(WARNING, (errmsg("standby \"%s\" did not report its writes to distributed tables",
                                 node.name.data),
                          errdetail_internal("%s", remote::ErrorMessage(member.link.result()))));
      }
    });
    OwnSlot().awaited_standby = 0;
    if (answered) {
      answers[node.name.data] = PQgetvalue(member.link.result(), 0, 0);
    }
  }
  return answers;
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
  for (const auto& [name, answer] : AskAll(sql)) {
    Demand(group, version, answer);
  }
}

void StandbyReports::CollectInserts() {
  if (!Shared().standbys_coordinate || !since_inserts_.Lap(autovacuum_naptime * 1000L)) {
    return;
  }
  for (const auto& [name, answer] : AskAll("SELECT pgquorum_internal.inserted_rows()")) {
    Member& member = members_[name];
    std::map<Oid, int64> earlier = std::exchange(member.inserted, {});
    std::istringstream rows(answer);
    for (Oid table = InvalidOid; rows >> table && rows >> member.inserted[table];) {
      // A lower count has been reset.
      const int64 total = member.inserted[table];
      const int64 added = total - (total < earlier[table] ? 0 : earlier[table]);
      if (added == 0) {
        continue;
      }
      std::ignore = InTransaction([&] {
        if (FindTable(table)) {
          compat::AddRowCounts({.database = MyDatabaseId, .table = table, .changed = added});
        }
      });
    }
  }
}

}  // namespace pgquorum::sharding
