// One router between model clients and model servers. After random faults it checks what the
// clients were told against what the servers stored.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "router/router.h"
#include "router/sim/servers.h"

namespace pgquorum::router::sim {

enum class Faults : uint8_t {
  kSwitchovers,  // no client may see an error
  kCrashes,      // and broken connections; no outcome may stay unknown
  kEverything,   // also lost and recycled WAL, an earlier release, and requests without a proof
};

class World {
 public:
  World(uint64_t seed, Faults faults);

  // The first violation; empty if there is none.
  std::string Run();
  // How often clients were told each outcome: "ok", an SQLSTATE, or "closed".
  const std::map<std::string, int>& outcomes() const { return outcomes_; }

  // For tests with a client of their own.
  std::shared_ptr<Pipe> Connect();
  void Step();
  Servers& servers() { return servers_; }

 private:
  struct Client {
    std::shared_ptr<Pipe> pipe;
    std::deque<std::string> script;  // its front awaits the answer
    std::vector<std::string> numbers;
    std::string tenant;
    std::string error;
    uint64_t min_rows = 0;
    int64_t asked_ms = 0;
    std::string expected = {};  // the types of the replies to the front of the script
    std::string received = {};
    std::string pipelined = {};  // the number of an INSERT that is sent right behind it
  };

  void StepClient(Client& client, bool begins_more);
  void BeginTransaction(Client& client);
  void BeginUnusualRequest(Client& client);
  std::string NewWrite(Client& client, const char* verb);
  void SendRequest(Client& client);
  void OnReady(Client& client, bool idle);
  void OnAnswer(Client& client, const Message& answer);
  void Conclude(Client& client, const std::string& outcome);
  void InjectFault();
  void CheckRows();
  void Violate(const std::string& what);

  Random random_;
  Faults faults_;
  Servers servers_;
  Network network_;
  Router router_{network_, Servers::NodeOf(2)};
  std::vector<Client> clients_;
  struct Write {
    std::string tenant;
    std::string outcome;
  };
  std::map<std::string, Write> writes_;  // by number
  std::map<std::string, int> outcomes_;
  std::string violation_;
};

}  // namespace pgquorum::router::sim
