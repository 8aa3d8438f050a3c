// The resolver's part: it publishes the groups' catalog versions for the standbys.
#pragma once

#include "extension/sharding/session/link.h"
#include "extension/sharding/standby/versions.h"
#include "sharding/catalog_version.h"

#include <functional>
#include <string>

namespace pgquorum::sharding {

class VersionPublisher final : private PublicationHost {
 public:
  // The first value of a statement at a group; nothing if it fails.
  using Ask = std::function<std::optional<std::string>(int group, const std::string& sql)>;
  explicit VersionPublisher(Ask ask) : ask_(std::move(ask)) {}

  // For groups with GroupLevel::kObjects.
  void RunRound(GroupSet groups);

 private:
  uint64_t UnpublishedVersion(int group) override;
  bool Announce(int group) override;
  void Store(int group, uint64_t version) override;
  void Withdraw(int group);

  Ask ask_;
  PublishedVersions published_ = {};
  std::array<int64, kMaxGroups> written_us_ = {};  // by a standby, on the group's clock
};

}  // namespace pgquorum::sharding
