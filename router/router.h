// The router without its I/O: it owns logins, sessions and pools, and is driven by an event loop.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "router/login.h"
#include "router/session.h"

namespace pgquorum::router {

inline constexpr int64_t kTickMs = 50;
// Beyond this the oldest one is closed.
inline constexpr std::size_t kMaxPendingLogins = 1024;

class Router final : public LoginOwner {
 public:
  Router(Platform& platform, const DataNode& self) : context_(platform, self) {}

  void Accept(std::unique_ptr<Socket> socket, bool read_port);
  // After each batch of events, and at least every kTickMs.
  void EndTurn();

  // The own node's configuration, each time that it has come.
  std::optional<LocalConfig> TakeConfig();
  // Ends clients between transactions from now on, for a successor.
  void Retire() { retired_ = true; }
  // While the own server is down: the clients then try another host.
  void DropLogins();
  // It knows the cluster, and its node is in service.
  bool serves() const { return !context_.draining && !context_.view.topology().nodes.empty(); }
  bool has_clients() const { return !sessions_.empty(); }
  void SetListening(bool listening) { context_.counters.listening = listening; }
  void SetPortTaken(bool read_port, bool taken) {
    (read_port ? taken_.read_port : taken_.port) = taken;
  }

  // To the server log of the own node. Lines beyond kMaxLogLines in a tick, or while that node is
  // down, are dropped.
  void Log(std::string line);
  // "clients", "pools" or "nodes".
  Rows RowsOf(std::string_view view) const;

 private:
  static constexpr std::size_t kMaxLogLines = 100;

  void OnAuthenticated(Login& login) override;
  void OnCancelRequest(Login& login) override;
  void OnFailed(Login& login, const Status& why) override;
  std::shared_ptr<Identity> IdentityOf(const Login& login);
  uint32_t NewPid();
  // Null unless it is open.
  Session* FindSession(uint32_t pid) const;
  void Signal(uint64_t node, const Question<ClientSignal>& question);
  Counters Count() const;
  void FollowView();
  void Tick();
  void TickLogins();

  Context context_;
  std::map<std::string, std::weak_ptr<Identity>> identities_;
  std::list<std::shared_ptr<Login>> logins_;                         // the oldest first
  std::unordered_map<uint32_t, std::unique_ptr<Session>> sessions_;  // by cancel pid
  std::vector<uint32_t> closed_sessions_;
  std::list<Cancellation> passed_cancels_;
  std::vector<std::string> log_;
  std::vector<uint64_t> paused_nodes_;
  std::string reported_counters_;
  int64_t authentication_timeout_ms_ = LocalConfig().authentication_timeout_ms;
  int64_t tick_ms_ = 0;
  uint64_t ticks_ = 0;
  uint32_t last_serial_ = 0;
  bool login_ended_ = false;
  bool retired_ = false;
  TakenPorts taken_;
};

}  // namespace pgquorum::router

#include "base/pure.h"
