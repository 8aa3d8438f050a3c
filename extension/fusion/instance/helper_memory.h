// What the service of an instance shares with its helper processes.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "cachefusion/service/shared.h"

namespace pgquorum::fusion::server {

struct Mailbox {
  std::atomic<bool> busy;  // set by the service after the order, cleared after the result
  std::atomic<bool> dismissed;
  std::atomic<int32_t> process;  // its number; -1 until it runs
};

// Of a process that serves calls to the primary.
struct CallMailbox : Mailbox {
  CallArguments arguments;
  uint32_t size;
  std::array<char, kMaxCallBodyBytes> bytes;  // the call's body, and then the reply
};

struct CallCounters {
  std::atomic<uint64_t> queued;
  std::atomic<uint64_t> refused;
  std::atomic<uint64_t> notification_losses;
};

// Both are sent between instances. Values are never renumbered.
enum class LockVerb : uint8_t { kLock = 1, kTry = 2, kRelease = 3, kFindLocker = 4 };
enum class LockAnswer : uint8_t {
  kDone = 1,
  kWaiting = 2,
  kNotAvailable = 3,
  kDeadlock = 4,
  kNoWorker = 5,
  kDeclined = 6,
};

struct LockOrder {
  LockVerb verb;
  uint8_t mode;
  uint32_t database;
  uint32_t relation;
  uint64_t number;  // grows; an order that is repeated keeps it
  // kRelease: the locks from this number on; 0 ends the transaction.
  // kFindLocker: the least virtual transaction id of interest.
  uint64_t from;
  uint8_t held = 0;  // kLock: the strongest mode that the caller has at its own instance alone
};

// Of a process that holds table locks for another instance.
struct ProxyMailbox : Mailbox {
  LockOrder order;
  LockAnswer answer;
};

}  // namespace pgquorum::fusion::server
