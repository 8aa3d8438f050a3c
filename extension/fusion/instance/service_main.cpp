// The fusion service of a cluster's member: joins the roster, runs cachefusion/service on the
// interconnect, and says what it finds out about the other members.
//
// A life cannot outlast its service, and cannot go on once evicted. It then ends as by a crash: the
// postmaster stops every process, which is the proof that the others wait for, and starts anew.
#include <sys/eventfd.h>
#include <unistd.h>

#include "cachefusion/service/backup_hold.h"
#include "cachefusion/service/service.h"
#include "extension/fusion/engine/engine.h"
#include "extension/fusion/engine/freeze.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/instance/call_host.h"
#include "extension/fusion/instance/joining.h"
#include "extension/fusion/instance/life_reports.h"
#include "extension/fusion/instance/primary_calls.h"
#include "extension/fusion/instance/proxy_host.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/parallel/protocol.h"
#include "extension/fusion/parallel/share_host.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/standby.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint64_t kJoinRetryTicks = 40;        // after an error
constexpr uint64_t kStalledShutdownTicks = 40;  // then processes give up waiting for the others
constexpr uint64_t kShutdownTicks = 1400;       // longer than the worker waits for them
constexpr uint64_t kLocalWaitTicks = 5;
constexpr uint64_t kRowCountTicks = 100;
constexpr int kReplayGraceMs = 10'000;  // beyond max_standby_streaming_delay
constexpr int kDefaultStandbyDelayMs = 30'000;

[[noreturn]] void EndLife(const Status& why) {
  ereport(LOG, (errmsg("restarting the server, for its fusion instance must stop"),
                errdetail_internal("%s", why.ToString().c_str())));
  _exit(2);
}

void ReloadIfAsked() {
  if (ConfigReloadPending != 0) {
    ConfigReloadPending = 0;
    ProcessConfigFile(PGC_SIGHUP);
  }
}

void WakeWorker() {
  if (Latch* latch = Member().worker_latch.load()) {
    SetLatch(latch);
  }
}

void Propose(uint64_t version, const Roster& next) {
  Member().roster.proposal.Publish(shared::RosterValue::Of(version, EncodeRoster(next)));
}

// False: the server shuts down.
bool Join(Links& links, RosterEntry& self) {
  Joining joining;
  for (uint64_t pause = 0; ShutdownRequestPending == 0; pause -= pause > 0 ? 1 : 0) {
    uint64_t version = 0;
    const Result<Roster> roster = AppliedRoster(&version);
    if (const RosterEntry* own =
            roster.ok() ? roster.value().FindBoot(shmem::Attach()->boot.boot_id) : nullptr) {
      self = *own;
      return true;
    }
    if (shmem::Attach()->boot.mode == shared::Mode::kClosed) {
      ReportState(OpenState::kFailed, Status::Error("55000", "this node is closed"));
    }
    if (pause == 0 && (roster.ok() || version != 0)) {
      const Result<std::optional<Roster>> next =
          roster.ok() ? joining.Propose(roster.value(), links) : roster.status();
      if (!next.ok()) {
        ReportState(OpenState::kFailed, next.status());
        pause = kJoinRetryTicks;
      } else if (const std::optional<Roster>& proposal = next.value()) {
        ChangeState(OpenState::kStarting);
        Propose(version, *proposal);
      }
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kTickMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    ReloadIfAsked();
  }
  return false;
}

InstanceOptions OptionsHere() {
  InstanceOptions options;
  options.directory_entries =
      guc::fusion_directory_entries != 0
          ? std::max<std::size_t>(Sizes().frames, guc::fusion_directory_entries)
          : std::size_t{2} * Sizes().frames;
  options.directory_extents = RetainedGrants::SlotsFor(Sizes().frames);
  static const long cores = std::max(sysconf(_SC_NPROCESSORS_ONLN), 1L);
  options.affinity.decay = guc::fusion_affinity_decay / 100.0;
  options.affinity.remote_accesses = guc::fusion_remaster_threshold;
  options.affinity.follow_users = guc::fusion_affinity;
  options.affinity.imbalance = guc::fusion_balancing ? guc::fusion_imbalance_threshold / 100.0 : 0;
  const long capacity = guc::fusion_capacity != 0 ? guc::fusion_capacity : cores;
  options.affinity.capacity = guc::fusion_auto_balance ? static_cast<uint64_t>(capacity) : 0;
  options.affinity_interval_ticks =
      guc::fusion_auto_remaster
          ? static_cast<uint64_t>(guc::fusion_remaster_interval) * 1000 / kTickMs
          : 0;
  options.replays_at_once = static_cast<std::size_t>(guc::fusion_recovery_parallelism);
  return options;
}

uint64_t TransfersATick() {
  constexpr uint64_t kBytesAMegabit = 125'000;
  uint64_t least = UINT64_MAX;
  for (const uint64_t rate :
       {static_cast<uint64_t>(guc::fusion_max_transfer_rate),
        static_cast<uint64_t>(guc::fusion_bandwidth) * kBytesAMegabit / kPageBytes}) {
    least = rate == 0 ? least : std::min(least, std::max<uint64_t>(rate * kTickMs / 1000, 1));
  }
  return least;
}

MountProbe MailboxOf(const RosterEntry& member) {
  return {PosixFileSystem(), Directory(), member.node, member.boot};
}

class ServiceLoop {
 public:
  ServiceLoop(Links& links, Engine& engine, const RosterEntry& self)
      : links_(links),
        engine_(engine),
        self_(self),
        service_(self, OptionsHere(), engine.storage, files_, ServiceMemoryHere(), links,
                 ServerWaits()) {}

  void Run() {
    MemberMemory& member = Member();
    const Links::Handlers handlers = {
        [&] { member.service_sleeps.store(false); },
        [this](InstanceId peer) { service_.peers().Reconnected(peer); },
        [this](InstanceId peer, std::string_view datagram) {
          if (!broken_) {
            service_.Receive(peer, datagram);
          }
        }};
    std::vector<pollfd> wakers = {{member.roster.wake_fd, POLLIN, 0},
                                  {postmaster_alive_fds[POSTMASTER_FD_WATCH], POLLIN, 0}};
    while (Memory()->state.load() != OpenState::kClosed) {
      member.service_awake.store(false);
      Turn();
      member.service_sleeps.store(true);
      links_.Poll(wakers, member.service_awake.load() ? 0 : SleepMs(), handlers);
      if (eventfd_t count = 0; wakers[0].revents != 0) {
        eventfd_read(wakers[0].fd, &count);
      }
      if (wakers[1].revents != 0) {
        member.service.stopped.store(true);
        _exit(1);
      }
    }
  }

 private:
  int SleepMs() {
    if (service_.busy() && !broken_) {
      return 0;
    }
    const uint64_t now = ServerWaits().NowUs();
    const auto until_tick =
        static_cast<int>(now < next_tick_us_ ? (next_tick_us_ - now) / 1000 + 1 : 0);
    return RecoveryInProgress() && service_.peers().ReplayIsAwaited(local_)
               ? std::min(1, until_tick)
               : until_tick;
  }

  void Turn() {
    FollowRoster();
    if (const uint64_t now = ServerWaits().NowUs(); now >= next_tick_us_) {
      next_tick_us_ = now + kTickMs * 1000;
      Tick();
    }
    if (broken_) {
      return;
    }
    local_.wal = RecoveryInProgress() ? GetXLogReplayRecPtr(&local_.timeline)
                                      : GetFlushRecPtr(&local_.timeline);
    service_.Turn(local_);
    for (const Service::Call& call : service_.TakeCalls()) {
      Answer(call);
    }
    calls_.Continue();
    proxies_.Continue(service_);
    shares_.Continue(service_);
    service_.peers().Flush();
    if (service_.unfrozen() && Member().unfrozen_epoch.load() != roster_.epoch.value()) {
      Member().unfrozen_epoch.store(roster_.epoch.value());
      WakeWorker();
    }
    if (const Status failure = service_.failure(); !failure.ok()) {
      Break(failure);
    } else if (engine_.storage.broken()) {
      Break(BrokenStorage());
    }
  }

  void Answer(const Service::Call& call) {
    if (call.arguments[0] == kTableLockCall) {
      proxies_.Answer(service_, call);
    } else if (call.arguments[0] == kShareCall) {
      shares_.Answer(service_, call);
    } else if (call.arguments[0] == kFreezeCall) {
      freeze_.Add(engine_.storage, call);
    } else if (call.arguments[0] == kBackupCall) {
      service_.Reply(call, backup_.Answer(call));
    } else {
      calls_.Add(call);
    }
  }

  // Alone, it keeps nobody waiting, and a restart would only disturb ordinary tables.
  void Break(const Status& why) {
    if (!service_.peers().others().empty()) {
      EndLife(why);
    }
    broken_ = true;
    engine_.storage.shared().redo.broken.store(1);
    Member().service.stopped.store(true);
    if (Memory()->state.load() < OpenState::kBroken) {
      ReportState(OpenState::kBroken, why);
    }
  }

  void FollowRoster() {
    const uint64_t sequence = Member().roster.applied.sequence();
    if (sequence == roster_sequence_) {
      return;
    }
    Result<Roster> roster = AppliedRoster(&version_);
    if (!roster.ok()) {
      version_ = 0;  // nothing is proposed until it can be read
      return;
    }
    roster_sequence_ = sequence;
    if (roster.value().epoch != roster_.epoch) {
      shares_.EndAll();
    }
    roster_ = std::move(roster).value();
    const RosterEntry* own = roster_.Find(self_.incarnation);
    if (own == nullptr || own->state != LifeState::kMember ||
        (broken_ && roster_.ToMembership().members.size() > 1)) {
      EndLife(Status::Error(kErrStorageClosed, "the other instances have evicted it"));
    }
    // Before a dead member stops counting: a catalog change that waited for it looks here next.
    Member().unresolved.store(!roster_.Unresolved().empty());
    SetPeers();
    if (!broken_) {
      service_.SetRoster(roster_);
    }
    next_tick_us_ = 0;
    WakeWorker();
  }

  void SetPeers() {
    std::vector<Links::Peer> peers;
    for (const RosterEntry& entry : roster_.entries) {
      if (entry.live() && entry.incarnation != self_.incarnation) {
        peers.push_back({entry, InterconnectHostOf(entry.node)});
      }
    }
    links_.SetPeers(self_.incarnation, std::move(peers));
  }

  void ApplySettings() {
    service_.SetOptions(OptionsHere());
    service_.LimitTransfers(TransfersATick());
    service_.peers().SetOptions({static_cast<uint64_t>(guc::fusion_heartbeat_interval) / kTickMs,
                                 static_cast<std::size_t>(guc::fusion_max_message_size) * 1024});
    links_.SetCompression(guc::fusion_compression);
  }

  void Tick() {
    ReloadIfAsked();
    local_.horizon = engine_.transactions.LocalHorizon().value();
    local_.oldest_transaction = engine_.transactions.OldestUnresolved();
    if (!broken_) {
      ApplySettings();
      const bool waits = Member().service.counters.lock_waits.load() != 0 || !proxies_.empty();
      // This locks PostgreSQL's lock table, so only twice in a round of the detector.
      if (!waits || ticks_ % kLocalWaitTicks == 0) {
        local_waits_ = waits ? LocalWaits() : std::vector<LocalWait>();
      }
      proxies_.Tick(service_, roster_, local_waits_);
      service_.Tick(local_waits_);
      calls_.Tick(roster_);
      freeze_.Tick(service_);
    }
    if (Member().roster.has_fence_command.load()) {          // or no other host joins
      (void)MailboxOf(self_).Answer(guc::fusion_direct_io);  // the joiner reports the silence
    }
    backup_.Tick();
    links_.Tick();
    if (!links_.AllConnected()) {
      SetPeers();  // an address may have changed, or become known
    }
    if (++ticks_ % kRowCountTicks == 0) {
      SendRowCounts(service_);
    }
    WatchRecovery();
    Roster next = roster_;
    next.Apply(self_.incarnation, Find());
    if (next != roster_) {
      Propose(version_, next);
    }
    if (ShutdownRequestPending != 0) {
      ContinueShutdown();
    }
  }

  // A recovery is never given up: the dead redo is the only copy of its commits.
  void WatchRecovery() {
    ReportRepairs(service_.TakeRepairs());
    const Status problem = service_.recovery_problem();
    ReportRecoveryProblem(problem, problem.message() != std::exchange(problem_, problem.message()));
    const uint64_t now = ServerWaits().NowUs();
    if (recovered_at_us_ == 0 || std::ranges::all_of(roster_.entries, &RosterEntry::live)) {
      recovered_at_us_ = now;
    }
    const bool overdue =
        (now - recovered_at_us_) / 1'000'000 >= static_cast<uint64_t>(guc::fusion_recovery_timeout);
    if (!Member().service.counters.recovery_overdue.exchange(overdue) && overdue) {
      ereport(
          WARNING,
          (errmsg(
               "the recovery of a fusion instance has exceeded pgquorum.fusion_recovery_timeout"),
           errhint("The log of the member with the lowest instance number in system.fusion_members "
                   "gives the reason.")));
    }
  }

  Findings Find() {
    Findings findings;
    const Result<InstanceSet> dead = ProvedDead(roster_, self_);
    findings.dead = dead.ok() ? dead.value() : InstanceSet();
    findings.retired_in = service_.retired_in();
    findings.opened = true;
    findings.primary = IsSettledPrimary();
    for (const RosterEntry& entry : roster_.entries) {
      if (Member().resolved[entry.instance.value() - 1U].load() == entry.incarnation.value()) {
        findings.resolved.Add(entry.instance);
      }
      if (entry.live() && !findings.dead.Has(entry.instance) && IsSuspect(entry)) {
        findings.suspects.Add(entry.instance);
      }
    }
    return findings;
  }

  // If only the link between two instances is broken, the primary evicts the other one first.
  bool IsSuspect(const RosterEntry& entry) {
    const auto timeout = static_cast<uint64_t>(guc::fusion_heartbeat_timeout) / kTickMs;
    const uint64_t silent = service_.peers().SilentTicks(entry.instance);
    if (silent > timeout && !HasQuorum()) {
      EndLife(Status::Error(kErrStorageClosed, "it is cut off from the other instances"));
    }
    const int delay =
        max_standby_streaming_delay >= 0 ? max_standby_streaming_delay : kDefaultStandbyDelayMs;
    return silent > (entry.incarnation == roster_.primary ? 2 * timeout : timeout) ||
           service_.peers().ReplayStalledTicks(entry.instance) * kTickMs >
               static_cast<uint64_t>(delay) + kReplayGraceMs;
  }

  static bool HasQuorum() {
    static shared::NodeView view;
    return !shmem::Attach()->node.Read(view) || view.has_quorum != 0;
  }

  // This node's consensus worker has stopped too, so no new roster will end a wait.
  void ContinueShutdown() {
    bool stalled = !service_.unfrozen();
    service_.peers().others().ForEach([&](InstanceId peer) {
      stalled = stalled || service_.peers().SilentTicks(peer) > kStalledShutdownTicks / 2;
    });
    if (++shutdown_ticks_ > kStalledShutdownTicks && stalled) {
      Member().service.stopped.store(true);
    }
    if (shutdown_ticks_ > kShutdownTicks) {
      EndLife(Status::Error(kErrStorageClosed, "its service was told to end while it is in use"));
    }
  }

  Links& links_;
  Engine& engine_;
  const RosterEntry self_;
  const StorageFiles files_ = Files();
  Service service_;
  CallHost calls_{service_};
  ProxyHost proxies_;
  FreezeWatch freeze_;
  ShareHost shares_;
  BackupHold backup_{engine_.storage, engine_.transactions, Member().service, ServerWaits()};
  Roster roster_;
  uint64_t roster_sequence_ = 0;
  uint64_t version_ = 0;
  LocalStatus local_;
  std::vector<LocalWait> local_waits_;
  uint64_t next_tick_us_ = 0;
  uint64_t ticks_ = 0;
  uint64_t shutdown_ticks_ = 0;
  uint64_t recovered_at_us_ = 0;  // when there was last nothing to recover
  bool broken_ = false;
  std::string problem_;  // the last that was logged
};

Status Live() {
  Links links;
  RosterEntry self;
  if (!Join(links, self)) {
    return Status::Ok();
  }
  // A predecessor in this boot made the proposal, and its key and locks went with it.
  if (self.key != links.key() || self.state != LifeState::kMember) {
    return Status::Error(kErrStorageClosed, "it was given up before it began");
  }
  Member().self = self;
  const auto engine = std::make_unique<Engine>();
  const Result<Roster> roster = AppliedRoster();
  Status begun = roster.ok() ? BeginOwnLife(engine->storage, roster.value()) : roster.status();
  begun = begun.ok() ? MailboxOf(self).Offer() : begun;
  if (!begun.ok()) {
    return begun;
  }
  ereport(LOG, (errmsg("joined the fusion storage as instance %d", self.instance.value())));
  Member().joined.store(true);
  WakeWorker();
  ServiceLoop(links, *engine, self).Run();
  return Status::Ok();
}

void AtServiceExit(int, Datum) {
  if (Member().joined.load() && Memory()->state.load() != OpenState::kClosed) {
    _exit(2);
  }
  Member().service.stopped.store(Member().joined.load());
}

[[noreturn]] void ServiceMain() {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  before_shmem_exit(AtServiceExit, 0);
  BackgroundWorkerUnblockSignals();
  pg::Boundary([] {
    if (const Status status = Live(); !status.ok()) {
      EndLife(status);
    }
  });
  proc_exit(Member().joined.load() ? 0 : 1);
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_service_main(Datum);
void pgquorum_fusion_service_main(Datum) {
  pgquorum::fusion::server::ServiceMain();
}
