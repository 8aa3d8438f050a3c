#include "cachefusion/storage/votes.h"

#include "extension/fusion/engine/vote.h"

#include <algorithm>
#include <chrono>
#include <unistd.h>

#include "base/storage/errors.h"
#include "cachefusion/storage/locations.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

VoteWatch g_watch;  // the fusion worker's

Result<Vote> NewVote(std::string boot) {
  Result<uint64_t> life = DrawStorageId();
  if (!life.ok()) {
    return life.status();
  }
  char host[kHostNameMax + 1] = {};
  gethostname(host, kHostNameMax);
  Vote vote;
  vote.life = life.value();
  vote.open = true;
  vote.at = GetCurrentTimestamp();
  vote.boot = std::move(boot);
  vote.host = host;
  return vote;
}

bool IsLost(const std::optional<Vote>& vote) {
  return !vote || vote->damaged;
}

// Whoever writes pages looks at this mark before.
void BreakStorage() {
  static_cast<StorageShared*>(EngineMemory())->redo.broken.store(1);
}

// A vote that is gone or damaged says nothing about another server. It is read twice, because a
// read can also meet that server's write.
Status RestoreVote(uint64_t life) {
  const auto read = [] { return ReadVote(StorageFileSystem(), Directory(), kThisInstance); };
  const Result<std::optional<Vote>> first = read();
  if (!first.ok() || !IsLost(first.value())) {
    return first.status();
  }
  const Result<std::optional<Vote>> second = read();
  if (!second.ok() || !IsLost(second.value())) {
    return second.status();
  }
  const Result<std::string> boot = KernelId();
  Result<Vote> vote = boot.ok() ? NewVote(boot.value()) : boot.status();
  if (!vote.ok()) {
    return vote.status();
  }
  vote.value().life = life;
  return ReplaceVote(kThisInstance, vote.value(), true);
}

Status Renew() {
  SharedMemory& memory = *Memory();
  uint64_t life = memory.vote.load();
  if (life == 0) {
    return Status::Ok();
  }
  bool ends = memory.vote_ends.load();
  const Status restored = RestoreVote(life);
  Result<bool> mine = restored.ok() ? RenewVote(StorageFileSystem(), Directory(), kThisInstance,
                                                life, !ends, GetCurrentTimestamp())
                                    : restored;
  if (!mine.ok()) {
    return mine.status();
  }
  if (!mine.value()) {
    memory.vote_lost.store(true);
    if (memory.state.load() == OpenState::kOpen) {
      BreakStorage();
    }
  }
  if (!mine.value() || ends) {
    memory.vote.store(0);
  }
  return Status::Ok();
}

[[noreturn]] void VoteMain() {
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  BackgroundWorkerUnblockSignals();
  bool told = false;
  // At the server's end the fusion worker still writes, and says when it has done so.
  while (ShutdownRequestPending == 0 ||
         (Memory()->vote.load() != 0 && (Memory()->worker.load() || Memory()->vote_ends.load()))) {
    pg::ErrorText error = {};
    bool renewed = pg::Attempt([]() -> Status { return Renew(); }, error);
    if (!renewed && !told) {
      pg::Report(LOG, error);
    }
    told = !renewed;
    if (!renewed && ShutdownRequestPending != 0) {
      break;  // the storage's disk fails: the vote runs out by itself
    }
    long pause = ShutdownRequestPending != 0 ? kVoteEveryMs / 10 : kVoteEveryMs;
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, pause, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
  }
  proc_exit(0);
}

std::string VotesName() {
  const Result<Locations> names = ReadLocations(StorageFileSystem(), Directory());
  return names.ok() ? names.value().votes : std::string(kVotesName);
}

uint64_t NowMs() {
  auto now = std::chrono::steady_clock::now().time_since_epoch();
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(now).count());
}

Status MayBeInUse(const Vote& last, std::string hint) {
  if (last.damaged) {
    return Status::Error(kErrInUse,
                         "a vote in file \"" + VotesName() + "\" of the fusion storage is damaged")
        .WithHint("Unless another server renews it, this one opens the storage in some seconds.");
  }
  return Status::Error(kErrInUse, "a server on another host may have the fusion storage open")
      .WithDetail("Host \"" + last.host + "\" has not closed it.")
      .WithHint(std::move(hint));
}

}  // namespace

Result<std::string> KernelId() {
  Result<std::string> id = ReadWhole(PosixFileSystem(), "/proc/sys/kernel/random/boot_id", 64);
  if (id.ok()) {
    std::erase(id.value(), '\n');
  }
  return id;
}

Status ReplaceVote(InstanceId instance, const Vote& vote, bool repairs) {
  Status written = WriteVote(StorageFileSystem(), Directory(), instance, vote);
  if (written.ok() && repairs) {
    ReportRepairs({VotesName()});
  }
  return written;
}

Status TakePlace() {
  SharedMemory& memory = *Memory();
  Result<std::string> boot = KernelId();
  if (!boot.ok()) {
    return boot.status();
  }
  Result<std::optional<Vote>> last = ReadVote(PosixFileSystem(), Directory(), kThisInstance);
  if (!last.ok()) {
    return last.status();
  }
  const std::optional<Vote>& there = last.value();
  if (there && there->life == memory.vote.load()) {
    return Status::Ok();  // since an earlier attempt
  }
  if (g_watch.StaysMs(there, boot.value(), NowMs()) != 0) {
    return MayBeInUse(*there,
                      "If that server is gone, this one opens the storage in some seconds.");
  }
  bool contested = there && there->open && there->boot != boot.value();
  Result<Vote> vote = NewVote(std::move(boot).value());
  if (!vote.ok()) {
    return vote.status();
  }
  Status written = ReplaceVote(kThisInstance, vote.value(), there && there->damaged);
  if (!written.ok()) {
    return written;
  }
  memory.vote_lost.store(false);
  memory.vote.store(vote.value().life);
  // A third server may have waited for the same end. Whose vote stands at the next attempt has won.
  return contested ? MayBeInUse(*there, "This server is taking its place.") : Status::Ok();
}

void LeavePlace() {
  Memory()->vote_ends.store(true);
}

Status CheckPlace() {
  return Memory()->vote_lost.load()
             ? Status::Error(kErrForeignStorage, "another server has taken the fusion storage over")
                   .WithDetail("This server did not renew its vote in time.")
             : Status::Ok();
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_vote_main(Datum);
void pgquorum_fusion_vote_main(Datum) {
  pgquorum::fusion::server::VoteMain();
}
