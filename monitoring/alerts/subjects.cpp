#include "monitoring/alerts/subjects.h"

#include <array>
#include <charconv>

#include "base/check.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr Subject kSubjects[] = {
    {"archive.failing", Scope::kCluster, Type::kBoolean, "the primary cannot archive its WAL"},
    {"archive.gaps", Scope::kCluster, Type::kNumber,
     "gaps of the WAL archive that were not acknowledged"},
    {"archive.pending_bytes", Scope::kCluster, Type::kNumber,
     "WAL that is not archived yet, including the unfinished segment"},
    {"backup.age_seconds", Scope::kCluster, Type::kNumber,
     "time since the end of the newest backup that can be restored"},
    {"backup.failing", Scope::kCluster, Type::kBoolean, "system.backup_status has a problem"},
    {"cluster.failed_nodes", Scope::kCluster, Type::kNumber, "members whose status is failed"},
    {"cluster.failover_paused", Scope::kCluster, Type::kBoolean, "automatic failover is off"},
    {"cluster.has_primary", Scope::kCluster, Type::kBoolean, "a primary answers and may commit"},
    {"cluster.has_quorum", Scope::kCluster, Type::kBoolean,
     "a majority of the voters has elected a leader"},
    {"cluster.healthy_nodes", Scope::kCluster, Type::kNumber, "members whose status is healthy"},
    {"cluster.missing_copies", Scope::kCluster, Type::kNumber,
     "working data nodes that are lacking for replication_factor"},
    {"cluster.total_nodes", Scope::kCluster, Type::kNumber, "members of the cluster"},
    {"dr.missed_objectives", Scope::kCluster, Type::kNumber,
     "rows of system.dr_objectives that are missed, violated or overdue"},
    {"failover.failed", Scope::kFailover, Type::kBoolean,
     "the attempt was abandoned or rolled back"},
    {"failover.happened", Scope::kFailover, Type::kBoolean, "another node became the primary"},
    {"failover.kind", Scope::kFailover, Type::kText, "how the change of primary began",
     "automatic, switchover, forced"},
    {"failover.recovery_time_ms", Scope::kFailover, Type::kNumber,
     "time from the last sign of the old primary until the new one served, or until now"},
    {"memory.used_percent", Scope::kNode, Type::kNumber,
     "how full the node's fullest bounded component in system.memory_usage is"},
    {"multimaster.dead_letters", Scope::kCluster, Type::kNumber,
     "rows of other sites that could not be applied here"},
    {"multimaster.lag_ms", Scope::kCluster, Type::kNumber,
     "the longest time that another site needs to apply this site's changes"},
    {"multimaster.streams_down", Scope::kCluster, Type::kNumber,
     "streams from and to other sites that do not run"},
    {"node.connections", Scope::kNode, Type::kNumber, "client sessions"},
    {"node.discarded_commits", Scope::kNode, Type::kBoolean,
     "a rewind of the node has discarded commits within the last hour"},
    {"node.disk_used_percent", Scope::kNode, Type::kNumber,
     "the fullest file system of the data directory, pg_wal and the state directory"},
    {"node.disk_writable", Scope::kNode, Type::kBoolean, "the node can write its WAL"},
    {"node.drained", Scope::kNode, Type::kBoolean, "the node is in system.drains"},
    {"node.fence_failed", Scope::kNode, Type::kBoolean,
     "the node could not be powered off, which may block a failover"},
    {"node.health_score", Scope::kNode, Type::kNumber,
     "0 to 100, as in system.cluster_health; 0 for a node that does not answer"},
    {"node.holds_back_vacuum", Scope::kNode, Type::kBoolean,
     "the node is away, and the primary still keeps dead rows for its queries"},
    {"node.memory_used_percent", Scope::kNode, Type::kNumber,
     "memory in use on the node's machine or in its container"},
    {"node.name", Scope::kNode, Type::kText, "the node's name"},
    {"node.port_taken", Scope::kNode, Type::kBoolean,
     "another program has the node's HTTP, router, fusion or backup port"},
    {"node.role", Scope::kNode, Type::kText, "the node's role",
     "primary, standby, observer, witness"},
    {"node.status", Scope::kNode, Type::kText,
     "as in system.cluster_health; failed also for a node that does not answer",
     "healthy, degraded, failed, fenced, drained"},
    {"node.virtual_ip_failed", Scope::kNode, Type::kBoolean,
     "the node cannot hold pgquorum.virtual_ip"},
    {"regions.failing", Scope::kCluster, Type::kNumber,
     "rows of system.regions and system.dr_status with a problem"},
    {"regions.lag_ms", Scope::kCluster, Type::kNumber, "the largest lag in those views"},
    {"replication.lag_bytes", Scope::kNode, Type::kNumber,
     "WAL that the primary has flushed and the node has not"},
    {"replication.lag_ms", Scope::kNode, Type::kNumber,
     "age of the oldest commit that the node has not replayed"},
    {"sharding.failed_moves", Scope::kCluster, Type::kNumber,
     "failed rows of system.rebalancing_status"},
    {"sharding.unavailable_groups", Scope::kCluster, Type::kNumber,
     "unavailable rows of system.shard_groups"},
    {"sharding.undecided_transactions", Scope::kCluster, Type::kNumber,
     "undecided rows of system.distributed_transactions"},
};

}  // namespace

const char* ToString(Scope scope) {
  return std::array{"cluster", "node", "failover"}.at(static_cast<std::size_t>(scope));
}

const char* ToString(Type type) {
  return std::array{"boolean", "number", "text"}.at(static_cast<std::size_t>(type));
}

std::span<const Subject> Subjects() {
  return kSubjects;
}

const Subject* FindSubject(std::string_view name) {
  for (const Subject& subject : kSubjects) {
    if (subject.name == name) {
      return &subject;
    }
  }
  return nullptr;
}

std::string ToString(const Value& value) {
  if (const auto* truth = std::get_if<bool>(&value)) {
    return *truth ? "true" : "false";
  }
  if (const auto* number = std::get_if<double>(&value)) {
    std::array<char, 512> text{};  // holds any double without an exponent
    return {text.data(),
            std::to_chars(text.begin(), text.end(), *number, std::chars_format::fixed).ptr};
  }
  const auto* text = std::get_if<std::string>(&value);
  return text == nullptr ? "NULL" : "'" + *text + "'";
}

void Instance::Set(std::string_view subject, Value value, std::string note) {
  const Subject* known = FindSubject(subject);
  PGQUORUM_CHECK(known != nullptr);
  PGQUORUM_CHECK(value.index() == 0 || value.index() == static_cast<std::size_t>(known->type) + 1);
  facts_[known] = {std::move(value), std::move(note)};
}

const Value& Instance::Get(const Subject& subject) const {
  static const Value kUnknown;
  const auto found = facts_.find(&subject);
  return found == facts_.end() ? kUnknown : found->second.value;
}

std::string_view Instance::Note(const Subject& subject) const {
  const auto found = facts_.find(&subject);
  return found == facts_.end() ? std::string_view() : found->second.note;
}

std::span<const Instance> Observation::InScope(Scope scope) const {
  if (scope == Scope::kCluster) {
    return {&cluster, 1};
  }
  return scope == Scope::kNode ? nodes : failovers;
}

}  // namespace pgquorum::alerts
