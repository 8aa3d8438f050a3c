// What system.set_node_tag() accepts.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

inline constexpr std::size_t kMaxTagsPerNode = 32;
inline constexpr std::size_t kMaxTagNameBytes = 63;
inline constexpr std::size_t kMaxTagValueBytes = 255;

// As they are stored. An empty value removes the tag.
struct NodeTag {
  std::string name;
  std::string value;
};

Result<NodeTag> CheckTag(const ClusterState& cluster, const Member& member, std::string_view name,
                         std::string_view value);

PutRecord PutTag(NodeId node, const NodeTag& tag);

}  // namespace pgquorum::failover

#include "base/pure.h"
