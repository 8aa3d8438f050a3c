// Where an authenticated client stands between its requests and the router's backends. Each
// transition checks the states that it may start from. No input of a client or a server can fail a
// check: only a defect of the router can.
#pragma once

#include <cstdint>

namespace pgquorum::router {

class ClientState {
 public:
  //   kStarting --Greet--> kIdle --Wait--> kWaiting --Lease--> kLeased --EndLease--> kIdle
  //   kStarting --Wait--> kAwaitingLogin --StopWaiting--> kStarting
  //   kWaiting --StopWaiting--> kIdle --Reject--> kRejecting --EndRejection--> kIdle
  //   kStarting, kIdle, kRejecting --Close--> kClosed
  enum class Phase : uint8_t {
    kStarting,       // not greeted yet
    kAwaitingLogin,  // in a pool's queue, to learn the parameters of the greeting
    kIdle,           // without a backend
    kWaiting,        // in a pool's queue, with an unread request
    kLeased,         // it has a backend
    kRejecting,      // its request has got an error, and is dropped up to its Sync
    kClosed,
  };
  // As the client knows it.
  enum class Transaction : uint8_t {
    kNone,  // the only one in kStarting and kAwaitingLogin
    kOpen,  // or failed. Without a backend, it can be resumed on another one.
    kLost,  // its backend is gone, and the client has not been told yet
  };

  Phase phase() const { return phase_; }
  bool queued() const { return phase_ == Phase::kAwaitingLogin || phase_ == Phase::kWaiting; }
  bool in_transaction() const { return transaction_ != Transaction::kNone; }
  bool transaction_lost() const { return transaction_ == Transaction::kLost; }
  // Of the last ReadyForQuery that the client has got.
  char status() const { return status_; }
  // Whether the rest of a message that came in part goes to the backend. Only in kLeased.
  bool forwards_message() const { return forwards_message_; }

  void Greet();
  void Wait();
  void StopWaiting();
  void Lease();
  void EndLease();
  void Reject();
  void EndRejection();
  void Close();

  // The following need a lease.
  void NoteMessage(bool forwarded);
  void NoteReady(char status);
  // An open transaction becomes lost.
  void NoteBackendLost();
  // The client gets the error of its lost transaction, which stays open until it rolls back.
  void NoteLossTold();

 private:
  void Move(Phase from, Phase to);

  Phase phase_ = Phase::kStarting;
  Transaction transaction_ = Transaction::kNone;
  char status_ = 'I';
  bool forwards_message_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
