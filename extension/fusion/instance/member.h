// This server as one instance of a cluster's shared storage (docs/design/0045): what all its
// processes share and use.
//
// Pure headers first: include this before pgcommon/pg.h.
#pragma once

#include <array>
#include <atomic>

#include "cachefusion/service/life_files.h"
#include "cachefusion/service/service_client.h"
#include "extension/fusion/instance/helper_memory.h"
#include "pgcommon/fusion_register.h"
#include "pgcommon/shared_state.h"

struct Latch;

namespace pgquorum::fusion::server {

// Values of one sequence that the primary has reserved for this instance.
struct SequenceRange {
  uint32_t database;
  uint32_t sequence;
  uint64_t announced;  // CatalogShared::announced before it was asked for: a later change voids it
  int64_t next;
  int64_t increment;
  uint32_t left;
  uint32_t asked;  // its size
  uint64_t reserved_at_us;
};

// In shared memory; a life of the instance lasts as long as that does.
struct MemberMemory {
  shared::RosterRegister roster;
  ServiceShared service;
  std::atomic<bool> service_awake;   // somebody has work for it
  std::atomic<bool> service_sleeps;  // so it needs wake_fd

  // By the service.
  RosterEntry self;  // before `joined`
  std::atomic<bool> joined;
  std::atomic<uint64_t> unfrozen_epoch;
  std::atomic<bool> unresolved;  // a fenced life has transactions without an outcome

  // By the worker.
  std::atomic<Latch*> worker_latch;
  std::array<std::atomic<uint64_t>, kMaxInstances> resolved;  // the incarnation, by instance

  std::atomic<uint64_t> query_leaders;  // sessions with a running Instance Gather

  std::array<SequenceRange, 4096> ranges;  // under kSequenceLatch
  std::array<CallMailbox, 4> calls;
  CallCounters call_counters;
  std::array<ProxyMailbox, 256> proxies;
};

// This server has a fusion storage and belongs to a cluster.
bool IsInstance();
// An instance that does not know the cluster's settings yet must reckon with it.
bool StandbysMayJoin();
// The current transaction of an instance began on a standby. It may outlive a promotion.
bool IsStandbyTransaction();
bool IsSettledPrimary();
// Of a standby: it is the appointed primary, or the only member.
bool AwaitsPromotion();
MemberMemory& Member();
ServiceMemory ServiceMemoryHere();
StorageFiles Files();
Waits& ServerWaits();
// This process's.
ServiceClient& Client();
// While it is set, waits for other instances end by neither a timeout nor a cancel request.
void WaitWithoutLimit(bool without_limit);

// In the postmaster, when its shared memory ends. If no process of the life is left, says so on the
// storage: instances on other hosts then need no fence command.
void CloseVoteOfEndedLife();

// As this node has applied it. 55000 before the node is current.
Result<Roster> AppliedRoster(uint64_t* version = nullptr);
// Valid until the next call; null if the node or this one's view is not known.
const shared::MemberView* FindNode(uint64_t node);
// For errors: where the primary is. Valid until the next call.
const char* PrimaryHint();

}  // namespace pgquorum::fusion::server
