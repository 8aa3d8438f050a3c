#include "router/client_state.h"

#include "base/check.h"

#include "base/pure.h"

namespace pgquorum::router {

void ClientState::Move(Phase from, Phase to) {
  PGQUORUM_CHECK(phase_ == from);
  phase_ = to;
}

void ClientState::Greet() {
  Move(Phase::kStarting, Phase::kIdle);
}

void ClientState::Wait() {
  if (phase_ == Phase::kStarting) {
    Move(Phase::kStarting, Phase::kAwaitingLogin);
  } else {
    Move(Phase::kIdle, Phase::kWaiting);
  }
}

void ClientState::StopWaiting() {
  if (phase_ == Phase::kAwaitingLogin) {
    Move(Phase::kAwaitingLogin, Phase::kStarting);
  } else {
    Move(Phase::kWaiting, Phase::kIdle);
  }
}

void ClientState::Lease() {
  Move(Phase::kWaiting, Phase::kLeased);
}

void ClientState::EndLease() {
  Move(Phase::kLeased, Phase::kIdle);
  forwards_message_ = false;
}

// Inside a transaction, the error would have to abort it.
void ClientState::Reject() {
  PGQUORUM_CHECK(!in_transaction() || (transaction_lost() && status_ == 'E'));
  Move(Phase::kIdle, Phase::kRejecting);
}

void ClientState::EndRejection() {
  Move(Phase::kRejecting, Phase::kIdle);
}

// A pool or a backend would still call the session.
void ClientState::Close() {
  PGQUORUM_CHECK(!queued() && phase_ != Phase::kLeased && phase_ != Phase::kClosed);
  phase_ = Phase::kClosed;
}

void ClientState::NoteMessage(bool forwarded) {
  PGQUORUM_CHECK(phase_ == Phase::kLeased);
  forwards_message_ = forwarded;
}

void ClientState::NoteReady(char status) {
  PGQUORUM_CHECK(phase_ == Phase::kLeased);
  status_ = status;
  if (status == 'I') {
    transaction_ = Transaction::kNone;
  } else if (!transaction_lost()) {
    transaction_ = Transaction::kOpen;
  }
}

void ClientState::NoteBackendLost() {
  PGQUORUM_CHECK(phase_ == Phase::kLeased);
  if (in_transaction()) {
    transaction_ = Transaction::kLost;
  }
}

void ClientState::NoteLossTold() {
  PGQUORUM_CHECK(phase_ == Phase::kLeased && transaction_lost());
  transaction_ = Transaction::kOpen;
}

}  // namespace pgquorum::router
