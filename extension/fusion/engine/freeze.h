// Keeps the transaction tables short (docs/design/0047-fusion-space.md). When they have grown by
// pgquorum.fusion_freeze_age, the server that owns the catalogs starts a helper that runs a
// Freezer.
#pragma once

#include <functional>
#include <optional>

#include "cachefusion/service/service.h"
#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

// The first argument of the helper's calls; the second says what it waits for.
inline constexpr uint64_t kFreezeCall = 6;

// In the worker, once a turn.
void FreezeIfDue(Engine& engine);

// In the service: answers such a call when the wait is over. A later call replaces it.
class FreezeWatch {
 public:
  void Add(Storage& storage, const Service::Call& call);
  void Tick(Service& service);

 private:
  std::optional<Service::Call> call_;
  std::function<bool()> over_;
};

}  // namespace pgquorum::fusion::server
