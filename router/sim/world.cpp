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
      servers_(random_.Next(), faults == Faults::kCrashes),
      network_(random_.Next(),
               [this](const DataNode& node, Service service, std::shared_ptr<Pipe> pipe) {
                 servers_.Accept(node, service, std::move(pipe));
               }) {}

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

void World::BeginTransaction(Client& client) {
  const auto write = [&](const char* verb) {
    client.numbers.push_back(std::to_string(writes_.size()));
    writes_[client.numbers.back()] = {client.tenant, "open"};
    return verb + client.numbers.back();
  };
  switch (random_.Below(6)) {
    case 0:
      client.script = {"SET t" + std::to_string(random_.Below(4))};
      break;
    case 1:
      client.script = {write("INSERT ")};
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
  }
  for (const std::string& number : std::exchange(client.numbers, {})) {
    writes_[number].outcome = outcome;
    const auto row = std::ranges::find(servers_.rows(), number, &StoredRow::number);
    if (outcome == "ok" && row != servers_.rows().end()) {
      client.min_rows = static_cast<uint64_t>(row - servers_.rows().begin()) + 1;
    }
  }
}

void World::OnAnswer(Client& client, const Message& answer) {
  if (answer.type == 'E') {
    client.error = ErrorField(answer.body(), 'C');
  } else if (answer.type == 'D' && std::stoull(std::string(answer.body())) < client.min_rows) {
    Violate("a client did not read its own write");
  } else if (answer.type == 'Z') {
    const std::string error = std::exchange(client.error, "");
    if (error.empty() && client.script.front().starts_with("SET ")) {
      client.tenant = client.script.front().substr(4);
    }
    client.script.pop_front();
    client.asked_ms = 0;
    if (!error.empty() || client.script.empty()) {
      Conclude(client, error.empty() ? "ok" : error);
      client.script.assign(answer.body() == "I" ? 0 : 1, "ROLLBACK");
    }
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
    Conclude(client, client.error.empty() ? "closed" : client.error);
    client.pipe = nullptr;
  } else if (client.asked_ms != 0 && network_.NowMs() - client.asked_ms > kLongestWaitMs) {
    Violate("a client got no answer to " + client.script.front());
  } else if (client.asked_ms == 0 && random_.Chance(1, 3)) {
    if (client.script.empty() && begins_more) {
      BeginTransaction(client);
    }
    if (!client.script.empty()) {
      client.pipe->to_router += Frame('Q', Terminated(client.script.front()));
      client.asked_ms = network_.NowMs();
    }
  }
}

void World::InjectFault() {
  if (random_.Chance(1, 300)) {
    faults_ == Faults::kSwitchovers || random_.Chance(1, 3)
        ? servers_.BeginSwitchover()
        : servers_.FailPrimary(random_.Chance(1, 3));
  } else if (faults_ == Faults::kCrashes && random_.Chance(1, 50)) {
    servers_.CutOneBackend();
  }
}

void World::CheckRows() {
  std::map<std::string, int> stored;
  for (const StoredRow& row : servers_.rows()) {
    ++stored[row.number];
    if (row.tenant != writes_[row.number].tenant) {
      Violate("row " + row.number + " was written with another client's settings");
    }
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
