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
  // `first_sql` begins the transaction. Only a request that is repeatable tries a standby.
  Wish ForRequest(const SessionState& state, const RequestOutline& request,
                  std::string_view first_sql) const;
  // What a standby must have replayed.
  WalPosition MinPosition(const SessionState& state) const;
  // A standby shows a commit before the primary does, which waits for that standby.
  WalPosition seen_on_standby() const { return seen_on_standby_; }
  // Why its transactions are not spread over the instances; empty if they are.
  const char* AffinityName(const SessionState& state) const;

  void NoteTransaction() { affinity_.NoteTransaction(); }
  void NoteChanges(std::span<const ChangedPage> pages);
  // Its next steps may write before their DDL, and migration tools do not retry after a 40001.
  void NoteMigration() { migrates_until_ms_ = context_.platform.NowMs() + kMigrationMs; }
  void NoteSeen(WalPosition position, bool on_standby);
  // The next attempt goes to this node.
  void NoteNode(uint64_t node) { node_ = node; }
  void NoteCommit(WalPosition position);
  // The client has waited for other sites, up to that position of this one.
  void NoteAwaited(WalPosition position) { awaited_ = std::max(awaited_, position); }
  // An attempt has failed. `target`: where its backend says that it belongs.
  void NoteRetry(uint64_t text_key, std::optional<Workload> target);
  // It was lost, or its standby was behind: neither says anything about the statement.
  void NoteRepetition() { ++retries_; }
  // A transaction was redirected too late for a retry: the next one follows.
  void NoteRedirect(Workload target);
  // The client has its answer. `placed`: no earlier redirect needs to be followed any more.
  void NoteAnswer(bool placed);

  bool retrying() const { return retries_ != 0; }
  bool may_retry() const { return retries_ < kMaxRetries; }

 private:
  static constexpr uint8_t kMaxRetries = 4;
  static constexpr int64_t kMigrationMs = 10'000;

  Context& context_;
  std::shared_ptr<Identity> identity_;
  WalPosition position_;  // behind all that it has committed or seen
  WalPosition seen_on_standby_;
  uint64_t node_ = 0;
  WalPosition awaited_;
  Affinity affinity_;
  int64_t migrates_until_ms_ = 0;
  std::optional<Workload> redirected_;  // kAuto: to the primary
  uint8_t retries_ = 0;
  bool read_port_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
