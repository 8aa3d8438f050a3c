#include "router/sim/world.h"

#include <algorithm>

namespace pgquorum::router::sim {
namespace {

constexpr int kClients = 5;
constexpr int kFaultyMs = 1500;
constexpr int kLongestWaitMs = 12'000;  // a frozen node is given up before

}  // namespace

World::World(uint64_t seed, Faults faults)
    : random_(seed),
      faults_(faults),
      servers_(random_.Next(), faults != Faults::kSwitchovers),
      network_(random_.Next(),
               [this](const DataNode& node, Service service, std::shared_ptr<Pipe> pipe) {
                 servers_.Accept(node, service, std::move(pipe));
               }) {
  if (random_.Chance(1, 2)) {
    servers_.AllowReplay();
  }
  if (faults == Faults::kEverything && random_.Chance(1, 4)) {
    servers_.RunEarlierRelease(random_.Between(1, Servers::kNodes));
  }
}

std::shared_ptr<Pipe> World::Connect() {
  auto pipe = std::make_shared<Pipe>();
  router_.Accept(network_.Open(pipe), false);
  return pipe;
}

void World::Step() {
  network_.Step();
  router_.EndTurn();
  servers_.Step();
}

void World::Violate(const std::string& what) {
  if (violation_.empty()) {
    violation_ = what + " at " + std::to_string(network_.NowMs()) + " ms";
  }
}

std::string World::NewWrite(Client& client, const char* verb) {
  client.numbers.push_back(std::to_string(writes_.size()));
  writes_[client.numbers.back()] = {client.tenant, "open"};
  return verb + client.numbers.back();
}

void World::BeginUnusualRequest(Client& client) {
  const uint64_t choice = random_.Below(6);
  const std::string first = NewWrite(client, choice < 2    ? "CALL "
                                             : choice == 2 ? "UPDATE "
                                                           : "INSERT ");
  client.script = {first};
  if (choice == 3) {
    client.script = {first + "; COMMIT; " + NewWrite(client, "INSERT ")};
  } else if (choice == 4) {
    client.script = {first + "; SET t" + std::to_string(random_.Below(4))};
  } else if (choice == 5) {
    client.pipelined = NewWrite(client, "");
    client.numbers.pop_back();
  }
}

void World::BeginTransaction(Client& client) {
  const auto write = [&](const char* verb) { return NewWrite(client, verb); };
  if (faults_ == Faults::kEverything && random_.Chance(1, 2)) {
    return BeginUnusualRequest(client);
  }
  switch (random_.Below(6)) {
    case 0:
      client.script = {"SET t" + std::to_string(random_.Below(4))};
      break;
    case 1:
      client.script = {write(random_.Chance(1, 3) ? "LOCK " : "INSERT ")};
      break;
    case 2:
      client.script = {write("SELECT ")};
      break;
    case 3:
      client.script = {"BEGIN", write("INSERT "), write("INSERT "), "COMMIT"};
      break;
    default:
      client.script = {"SELECT"};
  }
}

void World::Conclude(Client& client, const std::string& outcome) {
  ++outcomes_[outcome];
  if (faults_ == Faults::kSwitchovers && outcome != "ok") {
    Violate("a client saw " + outcome + " in a switchover");
  } else if (faults_ == Faults::kCrashes && (outcome == "08007" || outcome == "closed")) {
    Violate("an ordinary transaction ended with " + outcome);
  }
  for (const std::string& number : std::exchange(client.numbers, {})) {
    writes_[number].outcome = outcome;
    const auto row = std::ranges::find(servers_.rows(), number, &StoredRow::number);
    if (outcome == "ok" && row != servers_.rows().end()) {
      client.min_rows = static_cast<uint64_t>(row - servers_.rows().begin()) + 1;
    }
  }
}

// In the simple or the extended protocol.
void World::SendRequest(Client& client) {
  const bool extended = random_.Chance(1, 2);
  std::string& output = client.pipe->to_router;
  // A COMMIT whose Sync the router has not seen yet may be only a part of its request.
  client.pipe->in_one_piece = faults_ == Faults::kCrashes && client.script.front() == "COMMIT";
  client.expected.clear();
  for (std::string rest = client.script.front() + "; "; !rest.empty();) {
    const std::string sql = rest.substr(0, rest.find("; "));
    rest.erase(0, sql.size() + 2);
    if (extended) {
      output += Frame('P', '\0' + sql + std::string(3, '\0')) + Frame('B', std::string(8, '\0')) +
                Frame('E', std::string(5, '\0'));
      client.expected += "12";
    }
    client.expected += sql == "SELECT" || sql.starts_with("UPDATE") ? "DC" : "C";
  }
  output += extended ? Frame('S') : Frame('Q', Terminated(client.script.front()));
  if (!client.pipelined.empty()) {
    output += Frame('Q', Terminated("INSERT " + client.pipelined));
  }
  client.asked_ms = network_.NowMs();
}

void World::OnReady(Client& client, bool idle) {
  const std::string error = std::exchange(client.error, "");
  const std::string received = std::exchange(client.received, "");
  if (client.asked_ms == 0) {
    return Violate("a client got an answer to no request");
  }
  const std::string sql = std::move(client.script.front());
  if (error.empty() && sql != "login" && received != client.expected) {
    Violate("a client got the replies " + received + " to " + sql);
  }
  if (const std::size_t at = sql.find("SET "); error.empty() && at != sql.npos) {
    client.tenant = sql.substr(at + 4);
  }
  client.script.pop_front();
  client.asked_ms = 0;
  if (!error.empty() || client.script.empty()) {
    Conclude(client, error.empty() ? "ok" : error);
    client.script.assign(idle ? 0 : 1, "ROLLBACK");
  }
  if (!client.pipelined.empty()) {
    client.script = {"INSERT " + client.pipelined};
    client.numbers = {std::exchange(client.pipelined, "")};
    client.expected = "C";
    client.asked_ms = network_.NowMs();
  }
}

void World::OnAnswer(Client& client, const Message& answer) {
  if (answer.type == 'E') {
    client.error = ErrorField(answer.body(), 'C');
  } else if (answer.type == 'D' && std::stoull(std::string(answer.body())) < client.min_rows) {
    Violate("a client did not read its own write");
  } else if (answer.type == 'Z') {
    OnReady(client, answer.body() == "I");
  } else if (IsReply(answer.type)) {
    client.received += answer.type;
  }
}

void World::StepClient(Client& client, bool begins_more) {
  if (client.pipe == nullptr) {
    client = {Connect(), {"login"}, {}, "", "", client.min_rows, network_.NowMs()};
    client.pipe->to_router = StartupMessage({{"user", "app"}});
  }
  while (const std::optional<Message> answer = client.pipe->arrived.Peek()) {
    client.pipe->arrived.Consume(*answer);
    OnAnswer(client, *answer);
  }
  if (client.pipe->ended()) {
    if (!client.pipelined.empty()) {
      client.numbers.push_back(client.pipelined);
    }
    Conclude(client, client.error.empty() ? "closed" : client.error);
    client.pipe = nullptr;
  } else if (client.asked_ms != 0 && network_.NowMs() - client.asked_ms > kLongestWaitMs) {
    Violate("a client got no answer to " + client.script.front());
  } else if (client.asked_ms == 0 && random_.Chance(1, 3)) {
    if (client.script.empty() && begins_more) {
      BeginTransaction(client);
    }
    if (!client.script.empty()) {
      SendRequest(client);
    }
  }
}

void World::InjectFault() {
  const bool everything = faults_ == Faults::kEverything;
  // A primary that has just searched its WAL is more likely to fail, before its answer arrives.
  if (random_.Chance(1, servers_.TakeSearched() ? 10 : 300)) {
    if (faults_ == Faults::kSwitchovers || random_.Chance(1, 4)) {
      servers_.BeginSwitchover();
    } else {
      servers_.FailPrimary(static_cast<Servers::Failure>(random_.Below(everything ? 4 : 3)));
    }
  } else if (faults_ != Faults::kSwitchovers && random_.Chance(1, 50)) {
    servers_.CutOneBackend();
  } else if (everything && random_.Chance(1, 200)) {
    servers_.RecycleWal();
  }
}

void World::CheckRows() {
  if (servers_.replayed_lock()) {
    Violate("a request that took a lock was replayed");
  }
  std::map<std::string, int> stored;
  for (const StoredRow& row : servers_.rows()) {
    ++stored[row.number];
    if (row.tenant != writes_[row.number].tenant) {
      Violate("row " + row.number + " was written with another client's settings");
    }
  }
  for (const StoredRow& row : servers_.remote_rows()) {
    ++stored[row.number];
  }
  for (const auto& [number, write] : writes_) {
    const bool unknown = write.outcome == "08007" || write.outcome == "closed";
    if (stored[number] > 1 || (!unknown && stored[number] != (write.outcome == "ok" ? 1 : 0))) {
      Violate("row " + number + " exists " + std::to_string(stored[number]) + " times after " +
              write.outcome);
    }
  }
}

std::string World::Run() {
  clients_.resize(kClients);
  const auto busy = [](const Client& client) { return !client.script.empty(); };
  for (int ms = 0; violation_.empty() && (ms < kFaultyMs || std::ranges::any_of(clients_, busy));
       ++ms) {
    if (ms < kFaultyMs) {
      InjectFault();
    }
    Step();
    for (Client& client : clients_) {
      StepClient(client, ms < kFaultyMs);
    }
  }
  CheckRows();
  return violation_;
}

}  // namespace pgquorum::router::sim
