// A model of three servers, as a router sees them.
#pragma once

#include <array>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "router/sim/pooled_backend.h"

namespace pgquorum::router::sim {

class Servers final : private SearchHost {
 public:
  static constexpr uint64_t kNodes = 3;

  // `lossy`: now and then a connection breaks at some byte of an answer.
  Servers(uint64_t seed, bool lossy) : database_{Random(seed), lossy} {}

  static DataNode NodeOf(uint64_t id);
  void Accept(const DataNode& node, Service service, std::shared_ptr<Pipe> pipe);
  // One millisecond.
  void Step();

  // The backend may notice late, and run what it has been sent until then.
  void CutOneBackend();
  // Bytes that no server would send, on a connection that is no control connection.
  void SayOnOneBackend(std::string_view bytes);
  enum class Failure : uint8_t {
    kKilled,
    kFrozen,   // its connections stay open
    kResumed,  // it is the primary again, in the same epoch
    kLossy,    // the successor lacks commits
  };
  // The next node takes over after a moment.
  void FailPrimary(Failure failure);
  void FailPrimary(bool frozen) { FailPrimary(frozen ? Failure::kFrozen : Failure::kKilled); }
  void RecycleWal() { wal_.Recycle(); }
  // It neither marks commits nor answers questions.
  void RunEarlierRelease(uint64_t node) { old_node_ = node; }
  void AllowReplay() { database_.replays = true; }
  // Whether the primary has been asked for outcomes since the last call.
  bool TakeSearched() { return std::exchange(searched_, false); }
  void BeginSwitchover() { paused_ = primary_ != 0; }

  const std::vector<StoredRow>& rows() const { return wal_.rows(); }
  const std::vector<StoredRow>& remote_rows() const { return database_.remote_rows; }
  bool replayed_lock() const { return database_.replayed_lock; }

 private:
  struct Connection {
    std::shared_ptr<Pipe> pipe;
    uint64_t node = 0;
    std::optional<Purpose> purpose = {};
    bool frozen = false;
    uint64_t stalled_until_ms = 0;
    bool terminated = false;
    std::unique_ptr<PooledBackend> backend = {};
    std::string told = {};
  };

  void LogIn(Connection& connection);
  void Control(Connection& connection);
  void AnswerQuestions(Connection& connection);
  void Serve(Connection& connection);
  bool EndBackend(uint64_t backend) override;
  std::optional<uint64_t> FlushToQuorum() override;
  bool Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) override;

  struct Replayed {
    WalPosition position;
    uint64_t rows = 0;
  };
  Replayed ReplayedBy(uint64_t node) const;

  Database database_;
  Random& random_ = database_.random;
  Wal& wal_ = database_.wal;
  std::list<Connection> connections_;
  std::array<Replayed, kNodes + 1> replayed_ = {};
  uint64_t old_node_ = 0;
  uint64_t last_backend_ = 0;
  bool searched_ = false;
  std::array<uint64_t, kNodes + 1> restarts_ = {};
  uint64_t now_ms_ = 0;
  uint64_t epoch_ = 1;
  uint64_t primary_ = 1;  // 0: none
  uint64_t promotion_ms_ = 0;
  bool paused_ = false;
  uint64_t paused_ms_ = 0;
};

}  // namespace pgquorum::router::sim
