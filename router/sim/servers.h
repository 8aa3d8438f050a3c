// A model of three servers, as a router sees them. Their SQL is BEGIN, COMMIT, ROLLBACK,
// "SET tenant", "INSERT number", "SELECT" (the count of rows) and "SELECT number" (which inserts).
#pragma once

#include <array>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "router/sim/network.h"

namespace pgquorum::router::sim {

struct StoredRow {
  std::string number;
  std::string tenant;
};

class Servers {
 public:
  static constexpr uint64_t kNodes = 3;

  // `lossy`: now and then a connection breaks at some byte of an answer.
  Servers(uint64_t seed, bool lossy) : random_(seed), lossy_(lossy) {}

  static DataNode NodeOf(uint64_t id);
  void Accept(const DataNode& node, Service service, std::shared_ptr<Pipe> pipe);
  // One millisecond; each connection handles at most one message.
  void Step();

  void CutOneBackend();
  // Bytes that no server would send, on a connection that is no control connection.
  void SayOnOneBackend(std::string_view bytes);
  // The next node takes over after a moment. A frozen primary's connections stay open.
  void FailPrimary(bool frozen);
  void BeginSwitchover() { paused_ = primary_ != 0; }

  // A row's position is its place here, from 1.
  const std::vector<StoredRow>& rows() const { return rows_; }

 private:
  struct Connection {
    std::shared_ptr<Pipe> pipe;
    uint64_t node = 0;
    std::optional<Purpose> purpose = {};
    bool frozen = false;
    char status = 'I';
    bool doomed = false;
    std::string tenant = {};
    std::string reported_tenant = {};
    std::vector<StoredRow> uncommitted = {};
    std::string told = {};
  };

  void LogIn(Connection& connection);
  void Control(Connection& connection);
  void Query(Connection& connection, const std::string& sql);
  // The SQLSTATE of its error.
  std::string Run(Connection& connection, const std::string& sql);
  std::string Commit(Connection& connection);
  uint64_t PositionOf(uint64_t node) const;

  Random random_;
  bool lossy_;
  std::list<Connection> connections_;
  std::vector<StoredRow> rows_;
  std::array<uint64_t, kNodes + 1> replayed_ = {};
  std::array<uint64_t, kNodes + 1> restarts_ = {};
  uint64_t now_ms_ = 0;
  uint64_t epoch_ = 1;
  uint64_t primary_ = 1;  // 0: none
  uint64_t promotion_ms_ = 0;
  bool paused_ = false;
  uint64_t paused_ms_ = 0;
};

}  // namespace pgquorum::router::sim
