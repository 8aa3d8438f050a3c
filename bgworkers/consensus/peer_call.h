// A request to another node, whose answer the main loop picks up.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "base/status.h"
#include "cluster/failover/ids.h"
#include "transport/transport.h"

namespace pgquorum::consensus {

class PeerCall {
 public:
  // Forgets an earlier call.
  void Start(transport::Transport& transport, failover::NodeId node, std::string request,
             int timeout_ms) {
    box_ = std::make_shared<Box>();
    transport.Forward(node.value(), std::move(request), timeout_ms,
                      [box = box_](Result<std::string> answer) {
                        const std::lock_guard lock(box->mutex);
                        box->answer = std::move(answer);
                      });
  }

  // Until its answer is taken.
  bool running() const { return box_ != nullptr; }

  std::optional<Result<std::string>> Take() {
    const std::shared_ptr<Box> box = box_;
    if (box == nullptr) {
      return std::nullopt;
    }
    const std::lock_guard lock(box->mutex);
    if (box->answer) {
      box_.reset();
    }
    return std::move(box->answer);
  }

 private:
  struct Box {
    std::mutex mutex;
    std::optional<Result<std::string>> answer;
  };
  std::shared_ptr<Box> box_;
};

// The request may not have arrived, as while a link is made again.
inline bool IsLinkFailure(const Status& status) {
  return status.sqlstate() == "08006" || status.sqlstate() == "08007";
}

}  // namespace pgquorum::consensus
