#include "cluster/failover/key_records.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kKeySpace[] = "member_key";

std::string KeyRecordName(NodeId node) {
  return std::to_string(node.value());
}

// The first key locks out a member that is still joining without one.
bool MayRecordKeys(const ClusterState& cluster) {
  return HasKeyRecords(cluster) ||
         std::none_of(cluster.members().begin(), cluster.members().end(), [](const auto& member) {
           return member.second.state == MemberState::kJoining;
         });
}

std::optional<PutRecord> RemoveOrphanedKeys(const ClusterState& cluster) {
  for (const auto& record : cluster.records().InSpace(kKeySpace)) {
    const auto owns = [&](const auto& member) {
      return KeyRecordName(member.first) == record.first;
    };
    if (std::none_of(cluster.members().begin(), cluster.members().end(), owns)) {
      return PutRecord{kKeySpace, record.first, "", std::nullopt, std::nullopt};
    }
  }
  return std::nullopt;
}

}  // namespace

bool HasKeyRecords(const ClusterState& cluster) {
  return !cluster.records().InSpace(kKeySpace).empty();
}

std::vector<std::string> RecordedKeys(const ClusterState& cluster, NodeId node) {
  std::vector<std::string> keys;
  const Record* record = cluster.records().Find(kKeySpace, KeyRecordName(node));
  for (std::size_t begin = 0; record != nullptr && begin < record->value.size();) {
    keys.push_back(record->value.substr(begin, record->value.find(' ', begin) - begin));
    begin += keys.back().size() + 1;
  }
  return keys;
}

PutRecord RecordKeys(const ClusterState& cluster, NodeId node,
                     const std::vector<std::string>& keys) {
  const Record* record = cluster.records().Find(kKeySpace, KeyRecordName(node));
  PutRecord put{kKeySpace, KeyRecordName(node), "", record ? record->version : 0, std::nullopt};
  for (const std::string& key : keys) {
    put.value += (put.value.empty() ? "" : " ") + key;
  }
  return put;
}

std::optional<PutRecord> NextKeyRecord(const ClusterState& cluster, NodeId self,
                                       const std::vector<std::string>& own, bool leader) {
  if (!own.empty() && cluster.FindMember(self) != nullptr && RecordedKeys(cluster, self) != own &&
      MayRecordKeys(cluster)) {
    return RecordKeys(cluster, self, own);
  }
  return leader ? RemoveOrphanedKeys(cluster) : std::nullopt;
}

}  // namespace pgquorum::failover
