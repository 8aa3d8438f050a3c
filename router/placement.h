// Decides which kind of backend one client's next transaction gets.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "router/context.h"
#include "router/request.h"

namespace pgquorum::router {

class Placement {
 public:
  // `position`: the primary's at the login.
  Placement(Context& context, std::shared_ptr<Identity> identity, bool read_port,
            WalPosition position)
      : context_(context),
        identity_(std::move(identity)),
        position_(position),
        read_port_(read_port) {}

  Wish ForLogin() const;
  Routing RoutingOf(const SessionState& state) const;
  // `first_sql` begins the transaction. A request that is not repeatable gets no standby to try.
  Wish ForRequest(const SessionState& state, const RequestOutline& request,
                  std::string_view first_sql) const;

  void NoteCommit(WalPosition position);
  // The client has waited for other sites, up to that position of this one.
  void NoteAwaited(WalPosition position) { awaited_ = std::max(awaited_, position); }
  // An attempt has failed. `target`: where its backend says that it belongs.
  void NoteRetry(uint64_t text_key, std::optional<Workload> target);
  // A transaction was redirected too late for a retry: the next one follows.
  void NoteRedirect(Workload target);
  // The client has its answer. `placed`: no earlier redirect needs to be followed any more.
  void NoteAnswer(bool placed);

  bool retrying() const { return retries_ != 0; }
  bool may_retry() const { return retries_ < kMaxRetries; }

 private:
  static constexpr uint8_t kMaxRetries = 3;

  Context& context_;
  std::shared_ptr<Identity> identity_;
  WalPosition position_;  // of its last commit
  WalPosition awaited_;
  std::optional<Workload> redirected_;  // kAuto: to the primary
  uint8_t retries_ = 0;
  bool read_port_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
