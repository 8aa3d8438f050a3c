// The messages in which redo and cuts travel in the primary's WAL
// (docs/design/0052-fusion-archive.md).
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "cachefusion/service/cluster_cut.h"

namespace pgquorum::fusion {

// In the data directory while a backup runs, and so in the backup: pages, and their cut.
inline constexpr char kStagedDirectory[] = "pgquorum_fusion_backup";
inline constexpr char kStagedCutName[] = "cut";

struct RedoChunk {
  Incarnation thread;
  RedoAddress begin;
  std::string_view records;
};

// std::monostate: bytes that another program has logged.
using Shipment = std::variant<std::monostate, RedoChunk, ClusterCut>;

std::string EncodeShipment(const RedoChunk& chunk);
std::string EncodeShipment(const ClusterCut& cut);
// A chunk points into `bytes`. kErrDamaged, kErrUnknownFormat.
Result<Shipment> DecodeShipment(std::string_view bytes);

}  // namespace pgquorum::fusion

#include "base/pure.h"
