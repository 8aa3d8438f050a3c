#include "cluster/failover/node_tags.h"

#include <algorithm>

#include "base/text.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr std::string_view kBuiltInTags[] = {kNoFailoverTag, kNoLoadBalanceTag, kNoSyncTag,
                                             kCloneFromTag,  kReplicateFromTag, kApplyDelayTag};

// Patroni's tags that would have no effect here.
struct ForeignTag {
  std::string_view name;
  const char* hint;
};
constexpr ForeignTag kForeignTags[] = {
    {"failover_priority", "Use system.set_priority()."},
    {"sync_priority", "Set pgquorum.preferred_standbys."},
    {"nostream", "Members always stream. The tag replicatefrom takes the load off the primary."}};

bool IsSeparator(char c) {
  return c == '_' || c == '-' || c == '.';
}

bool DifferOnlyInSeparators(std::string a, std::string b) {
  std::erase_if(a, IsSeparator);
  std::erase_if(b, IsSeparator);
  return a == b;
}

Status CheckTagName(const std::string& name) {
  const auto is_letter = [](char c) { return c >= 'a' && c <= 'z'; };
  const auto allowed = [&](char c) {
    return is_letter(c) || (c >= '0' && c <= '9') || IsSeparator(c);
  };
  if (name.empty() || name.size() > kMaxTagNameBytes || !is_letter(name[0]) ||
      !std::ranges::all_of(name, allowed)) {
    return Status::Error("22023", "invalid tag name")
        .WithHint("Use up to 63 letters, digits, underscores, hyphens and dots, a letter first.");
  }
  for (const ForeignTag& tag : kForeignTags) {
    if (DifferOnlyInSeparators(name, std::string(tag.name))) {
      return Status::Error("0A000", "tag \"" + name + "\" is not supported").WithHint(tag.hint);
    }
  }
  for (const std::string_view tag : kBuiltInTags) {
    if (name != tag && DifferOnlyInSeparators(name, std::string(tag))) {
      return Status::Error("22023", "tag \"" + name + "\" would have no effect")
          .WithHint("Perhaps you meant \"" + std::string(tag) + "\".");
    }
  }
  return Status::Ok();
}

Result<std::string> BooleanValue(const NodeTag& tag) {
  const std::string word = AsciiLower(tag.value);
  if (word == "true" || word == "on" || word == "yes" || word == "1") {
    return std::string("true");
  }
  if (word == "false" || word == "off" || word == "no" || word == "0") {
    return std::string("false");
  }
  return Status::Error("22023", "tag \"" + tag.name + "\" requires a Boolean value")
      .WithHint("Use true or false, or NULL to remove the tag.");
}

Result<std::string> DelayValue(const Member& member, const std::string& value) {
  const std::optional<uint32_t> ms = ParseApplyDelayMs(value);
  if (!ms) {
    return Status::Error("22023", "invalid value for tag \"apply_delay\": \"" + value + "\"")
        .WithHint("Use a whole number with the unit ms, s, min, h or d, up to 24d.");
  }
  if (*ms != 0 && member.info.voting) {
    return Status::Error("55000", "only an observer can be a delayed standby")
        .WithDetail("A follower replays all its WAL at every failover.")
        .WithHint("Call system.set_node_role('" + member.info.name + "', 'observer') first.");
  }
  return *ms == 0 ? std::string() : value;
}

Result<std::string> SourceValue(const ClusterState& cluster, const Member& member,
                                const std::string& name) {
  const Member* source = cluster.FindMember(name);
  if (source == nullptr) {
    return Status::Error("22023", "there is no member \"" + name + "\"")
        .WithHint("system.cluster_health lists the members.");
  }
  const auto refuse = [&](std::string detail) {
    return Status::Error("22023",
                         "node \"" + member.info.name + "\" cannot replicate from \"" + name + "\"")
        .WithDetail(std::move(detail));
  };
  if (!source->data()) {
    return refuse("A witness holds no data.");
  }
  if (TagsLeadTo(cluster, source->id, member.id)) {
    return refuse("The replicatefrom tags would form a cycle.");
  }
  if (!TagOf(cluster, source->id, kApplyDelayTag).empty()) {
    return refuse("A delayed standby does not receive WAL at all times.");
  }
  return name;
}

Result<std::string> BuiltInValue(const ClusterState& cluster, const Member& member,
                                 const NodeTag& tag) {
  if (!member.data()) {
    return Status::Error("22023", "tag \"" + tag.name + "\" does not apply to a witness");
  }
  if (tag.name == kApplyDelayTag) {
    return DelayValue(member, tag.value);
  }
  return tag.name == kReplicateFromTag ? SourceValue(cluster, member, tag.value)
                                       : BooleanValue(tag);
}

uint32_t CountRegularStandbys(const ClusterState& cluster) {
  return static_cast<uint32_t>(std::ranges::count_if(cluster.members(), [&](const auto& entry) {
    return IsVotingStandby(cluster, entry.second) && !IsReserve(cluster, entry.first);
  }));
}

// Otherwise the tag would be overruled at once, or commits would silently lose their second copy.
Status CheckQuorumRemains(const ClusterState& cluster, const Member& member, const NodeTag& tag) {
  ClusterState after = cluster;
  if (Status put = after.Apply(after.applied_index() + 1, PutTag(member.id, tag)).status;
      !put.ok()) {
    return put;
  }
  const uint32_t needed = std::max(1U, cluster.MinAcks());
  const uint32_t left = CountRegularStandbys(after);
  if (left < needed && left < CountRegularStandbys(cluster)) {
    return Status::Error("55000",
                         "the commit quorum cannot do without node \"" + member.info.name + "\"")
        .WithDetail("It needs " + std::to_string(needed) +
                    " standbys without the tags nosync and replicatefrom, and would have " +
                    std::to_string(left) + ".")
        .WithHint("Add a follower, or remove these tags from another node.");
  }
  return Status::Ok();
}

}  // namespace

Result<NodeTag> CheckTag(const ClusterState& cluster, const Member& member, std::string_view name,
                         std::string_view value) {
  NodeTag tag{AsciiLower(name), std::string(value)};
  if (Status named = CheckTagName(tag.name); !named.ok()) {
    return named;
  }
  if (value.empty()) {
    return tag;
  }
  // Databases of any encoding show the value.
  if (value.size() > kMaxTagValueBytes ||
      !std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~'; })) {
    return Status::Error("22023", "invalid value for tag \"" + tag.name + "\"")
        .WithHint("Use up to 255 printable ASCII characters.");
  }
  const auto tags = TagsOf(cluster, member.id);
  if (tags.size() >= kMaxTagsPerNode && !tags.contains(tag.name)) {
    return Status::Error("54000", "a node can have at most 32 tags")
        .WithHint("Remove a tag by setting it to NULL.");
  }
  if (std::ranges::count(kBuiltInTags, tag.name) == 0) {
    return tag;
  }
  Result<std::string> stored = BuiltInValue(cluster, member, tag);
  if (!stored.ok()) {
    return stored.status();
  }
  tag.value = std::move(stored).value();
  const Status remains = CheckQuorumRemains(cluster, member, tag);
  return remains.ok() ? Result<NodeTag>(tag) : remains;
}

PutRecord PutTag(NodeId node, const NodeTag& tag) {
  return {kTagSpace, NodeKey(node, tag.name), tag.value, std::nullopt, std::nullopt};
}

}  // namespace pgquorum::failover
