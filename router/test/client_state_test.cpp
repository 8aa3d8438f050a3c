#include "router/client_state.h"

#include <gtest/gtest.h>

#include <array>
#include <set>

#include "router/sim/world.h"

namespace pgquorum::router {
namespace {

ClientState InTransaction() {
  ClientState state;
  state.Greet();
  state.Wait();
  state.Lease();
  state.NoteReady('T');
  return state;
}

TEST(ClientState, ALossOutlastsItsLeaseUntilItIsTold) {
  ClientState state = InTransaction();
  state.NoteBackendLost();
  state.EndLease();
  state.Wait();
  state.Lease();
  state.NoteReady('E');
  EXPECT_TRUE(state.transaction_lost());
  state.NoteLossTold();
  EXPECT_TRUE(state.in_transaction() && !state.transaction_lost());
  state.NoteReady('I');
  state.NoteBackendLost();
  EXPECT_FALSE(state.in_transaction());
}

TEST(ClientStateDeathTest, OtherTransitionsFailACheck) {
  EXPECT_DEATH(ClientState().Lease(), "invariant violated");
  EXPECT_DEATH(InTransaction().Wait(), "invariant violated");
  EXPECT_DEATH(InTransaction().Close(), "invariant violated");
  EXPECT_DEATH(InTransaction().NoteLossTold(), "invariant violated");
  ClientState state = InTransaction();
  state.EndLease();
  EXPECT_DEATH(state.NoteMessage(true), "invariant violated");
  EXPECT_DEATH(state.Reject(), "invariant violated");
}

// A client that sends any request at any time, also cancels, and never waits for an answer.
class UnrulyClient {
 public:
  void Step(sim::World& world, Random& random) {
    if (pipe_ == nullptr || pipe_->peer_closed) {
      pipe_ = world.Connect();
      pipe_->to_router =
          StartupMessage({{"user", "app"},
                          {"options", random.Chance(1, 5) ? std::to_string(random.Below(9)) : ""}});
    }
    for (auto answer = pipe_->arrived.Peek(); answer && answer->missing == 0;
         answer = pipe_->arrived.Peek()) {
      if (FieldReader key(answer->body()); answer->type == 'K') {
        const uint32_t pid = key.Int32();
        cancel_ = CancelRequest(pid, key.Int32());
      }
      outcomes_.emplace(answer->type == 'E' ? ErrorField(answer->body(), 'C') : "");
      pipe_->arrived.Consume(*answer);
    }
    if (random.Chance(1, 8)) {
      pipe_->to_router += AnyRequest(random);
    }
    if (random.Chance(1, 30)) {
      cancelling_ = world.Connect();
      cancelling_->to_router = cancel_;
    }
    pipe_->peer_closed = pipe_->ended() || random.Chance(1, 400);
  }
  const std::set<std::string>& outcomes() const { return outcomes_; }

 private:
  static std::string AnyRequest(Random& random) {
    constexpr std::array kSql = {"BEGIN",  "BEGIN READ ONLY", "COMMIT",  "ROLLBACK",
                                 "SELECT", "SELECT 1",        "INSERT 1"};
    if (random.Chance(1, 60)) {
      return Frame('Q', Terminated(std::string(2 * kWindowBytes, ' ')));
    }
    return random.Chance(4, 5) ? Frame('Q', Terminated(kSql.at(random.Below(kSql.size()))))
                               : Frame("PBDECSSSHFdcf"[random.Below(13)], std::string(6, '\0'));
  }

  std::shared_ptr<sim::Pipe> pipe_;
  std::shared_ptr<sim::Pipe> cancelling_;
  std::string cancel_;
  std::set<std::string> outcomes_;
};

std::string AnyResponse(Random& random) {
  if (random.Chance(1, 3)) {
    constexpr std::array kStates = {"40001", "57014", "57P01", "25006"};
    return ErrorMessage(random.Chance(1, 4) ? "FATAL" : "ERROR",
                        Status::Error(kStates.at(random.Below(kStates.size())), "failed"));
  }
  return Frame("ZZZZ123CTDGANKR"[random.Below(15)], std::string(1, "ITE?"[random.Below(4)]));
}

TEST(ClientState, NoInputFailsACheck) {
  std::set<std::string> outcomes;
  for (uint64_t seed = 0; seed < 30; ++seed) {
    Random random(seed);
    sim::World world(seed, sim::Faults::kCrashes);
    std::array<UnrulyClient, 8> clients;
    for (int ms = 0; ms < 2000; ++ms) {
      for (UnrulyClient& client : clients) {
        client.Step(world, random);
      }
      if (random.Chance(1, 20)) {
        world.servers().SayOnOneBackend(AnyResponse(random));
      }
      if (random.Chance(1, 700)) {
        if (random.Chance(1, 2)) {
          world.servers().BeginSwitchover();
        } else {
          world.servers().FailPrimary(random.Chance(1, 2));
        }
      }
      world.Step();
    }
    for (const UnrulyClient& client : clients) {
      outcomes.insert(client.outcomes().begin(), client.outcomes().end());
    }
  }
  for (const char* outcome : {"40001", "57014", "08007", "08P01"}) {
    EXPECT_TRUE(outcomes.contains(outcome)) << outcome;
  }
}

}  // namespace
}  // namespace pgquorum::router
