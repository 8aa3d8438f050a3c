// A model of a pooled backend. It works in small steps, so that a fault can come between any two.
//
// Its SQL is BEGIN, COMMIT, ROLLBACK, "SET tenant", "SELECT" (the count of rows), and these, which
// each store a row: "INSERT number", "SELECT number", "UPDATE number" (which also returns it),
// "LOCK number" (which must not be replayed) and "CALL number" (on another server, at once).
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "router/sim/network.h"
#include "router/sim/wal.h"

namespace pgquorum::router::sim {

template <typename T>
std::string Report(Topic topic, const T& value) {
  return Frame(kControlMessage, ControlBody(topic, value));
}

// What all backends share.
struct Database {
  Random random;
  bool lossy = false;    // connections break at any byte, and commits fail after their marker
  bool replays = false;  // pgquorum.router_replay
  Wal wal = {};
  std::vector<StoredRow> remote_rows = {};
  std::set<std::string> reported_locks = {};  // numbers whose report has reached the router
  bool replayed_lock = false;
};

class PooledBackend {
 public:
  // Completes the login. Without `marking`, it marks no commits. `current`: not of release 0.2.0.
  PooledBackend(Database& database, Pipe& pipe, Purpose purpose, bool current,
                std::optional<Marking> marking);

  // `visible_rows`: on its node. It goes on after its connection has broken.
  void Step(uint64_t visible_rows);
  bool idle() const { return steps_.empty() && !pipe_.arrived.Peek(); }
  // Signals are held back.
  bool awaits_quorum() const { return commit_lsn_ != 0; }
  uint64_t identity() const { return marker_.backend; }

 private:
  void Plan(const Message& request);
  void PlanQuery(std::string_view sql);
  // `place`: of a commit right after it.
  void PlanStatement(const std::string& sql, MarkerKind place);
  void PlanCommit(MarkerKind place, const std::string& tag);
  void Run(const std::string& sql);
  void Write(const std::string& sql, const StoredRow& row);
  void Escape(const StoredRow& row);
  void Mark(MarkerKind kind, const std::string& tag);
  void Fail(const char* sqlstate);
  void Ready();
  void Put(const std::string& framed);
  void Flush();

  Database& database_;
  Pipe& pipe_;
  Purpose purpose_;
  bool current_;
  std::deque<std::function<void()>> steps_;
  uint64_t awaited_lsn_ = 0;  // no step runs before the quorum has it
  uint64_t visible_rows_ = 0;
  std::string output_;
  std::string parsed_;
  ReplyLog replies_;
  Marker marker_;
  bool unguarded_ = false;

  char request_type_ = 0;
  bool skipping_ = false;
  bool had_effects_ = false;  // the request
  char status_ = 'I';
  bool doomed_ = false;
  bool commits_ = false;
  uint32_t xid_ = 0;
  uint64_t commit_lsn_ = 0;
  std::optional<WalPosition> unreported_commit_;
  std::vector<StoredRow> uncommitted_;
  std::string lock_;  // the number of the last LOCK
  std::string tenant_;
  std::string tenant_before_;  // the transaction
  std::optional<std::string> reported_tenant_;
};

}  // namespace pgquorum::router::sim
