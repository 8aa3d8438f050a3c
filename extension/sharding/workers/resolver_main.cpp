// Drives sharding/resolver.h and deadlocks.h, and starts the mover when it has work.
#include "extension/sharding/locks.h"
#include "extension/sharding/session/link.h"
#include "extension/sharding/standby/publisher.h"
#include "extension/sharding/standby/reports.h"
#include "extension/sharding/workers/worker.h"
#include "sharding/deadlocks.h"
#include "pgcommon/boundary.h"
#include "pgcommon/capabilities.h"
#include "pgcommon/shmem.h"

extern "C" {
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "replication/message.h"
#include "utils/timestamp.h"
}

#include <algorithm>
#include <map>
#include <sstream>
#include <string>

namespace pgquorum::sharding {
namespace {

constexpr long kRoundMs = 1000;
constexpr long kMembersMs = 10'000;

class Resolver final : public ResolverHost {
 public:
  // False when the database has no shard groups and no moves.
  bool RunRound() {
    GroupSet groups;
    bool installed = true;
    const Status read = InTransaction([&] {
      installed = OidIsValid(InternalTable("shard_group"));
      has_contacts_ = OidIsValid(InternalTable("shard_contact"));
      groups = KnownGroups();
    });
    if (!read.ok() || !installed || !Preloaded().gate_is_open()) {
      return installed;
    }
    CoordinatorSlot& slot = OwnSlot();
    const RoundResult result = Resolve(*this, Self(), groups);
    slot.unreachable = (groups - result.reached).bits;
    slot.unavailable_groups = (groups - result.reached).size();
    slot.undecidable_branches = result.undecidable;
    slot.decisions = result.decisions;
    slot.resolved_branches += result.resolved;
    NoteGroups(groups);
    RecordServed(result.reached);
    FindDeadlock(result.reached);
    RecordMembers(result.reached);
    PublishVersions(result.reached);
    AdvanceWatermarks(result.reached);
    standbys_.CollectInserts();
    WatchMoves();
    return !groups.empty() || AskHere("SELECT pgquorum_internal.retire_resolver()") != "t";
  }

  // A wait that is seen once is worth a second look soon.
  long PauseMs() const {
    return ChooseVictim(waits_, waits_) ? 20 : Min(kRoundMs, Max(DeadlockTimeout, 50));
  }

  std::optional<uint64_t> Doubt(int group) override {
    const uint64_t doubts = SlotOfGroup(group).doubts;
    return SlotOfGroup(group).settled > doubts ? std::nullopt : std::optional(doubts);
  }
  void Settle(int group, uint64_t doubt) override { SlotOfGroup(group).settled = doubt + 1; }

  bool IsRunning(uint64_t transaction) override {
    const LOCKTAG tag = RunningTag(transaction);
    bool running = true;
    if (!InTransaction([&] {
           running = LockAcquire(&tag, ShareLock, false, true) == LOCKACQUIRE_NOT_AVAIL;
         }).ok()) {
      // Neither guess is safe.
      ereport(FATAL, (errmsg("could not tell whether a distributed transaction is running")));
    }
    return running;
  }

  std::optional<Decisions> ReadDecisions() override {
    const std::optional<std::string> text = AskHere(
        "SELECT string_agg(concat_ws(' ', transaction, groups, commits::int), ' ') FROM "
        "pgquorum_internal.shard_decision");
    std::istringstream rows(text.value_or(""));
    Decisions decisions;
    for (int64_t transaction = 0, groups = 0, commits = 0;
         rows >> transaction >> groups >> commits;) {
      decisions[static_cast<uint64_t>(transaction)] = {{static_cast<uint64_t>(groups)},
                                                       commits != 0};
    }
    return text ? std::optional(decisions) : std::nullopt;
  }

  void Forget(const std::vector<uint64_t>& transactions) override {
    std::string list;
    for (const uint64_t transaction : transactions) {
      list += (list.empty() ? "" : ",") + std::to_string(static_cast<int64_t>(transaction));
    }
    AskHere("DELETE FROM pgquorum_internal.shard_decision WHERE transaction = ANY ('{" + list +
            "}')");
  }

  bool WriteWithQuorum() override { return AskHere(kQuorumWrite).has_value(); }
  bool WriteWithQuorum(int group) override { return Ask(group, kQuorumWrite).has_value(); }

  std::optional<std::vector<Branch>> ListBranches(int group) override {
    Connect(group);
    const std::optional<std::string> text = Ask(group, "SELECT pgquorum_internal.shard_branches()");
    if (!text) {
      MarkUnreachable(group);  // sessions need not wait for the rest of the round
    }
    std::istringstream names(text.value_or(""));
    std::vector<Branch> branches;
    for (std::string name; names >> name;) {
      if (const std::optional<Branch> branch = ParseBranch(name)) {
        branches.push_back(*branch);
      }
    }
    return text ? std::optional(branches) : std::nullopt;
  }

  bool EndBranch(int group, const Branch& branch, bool commit) override {
    const std::string name = NameOf(branch).data();
    // Under load most have ended since the listing, and the group would log an error for each.
    const std::optional<std::string> names =
        Ask(group, "SELECT pgquorum_internal.shard_branches()");
    return names &&
           (names->find(name) == std::string::npos ||
            Ask(group, (commit ? "COMMIT PREPARED '" : "ROLLBACK PREPARED '") + name + "'"));
  }

 private:
  static constexpr char kQuorumWrite[] =
      "SELECT pg_logical_emit_message(true, 'pgquorum resolver', '')";

  void NoteGroups(GroupSet groups) {
    for (const int group : known_ - groups) {
      links_[group].Close();
    }
    // The former primary may not have recorded its last commits.
    for (const int group : groups - known_) {
      int64_t none = 0;
      SlotOfGroup(group).written_us.compare_exchange_strong(none, GetCurrentTimestamp());
    }
    if (std::exchange(known_, groups).bits != groups.bits) {
      Shared().backup_check_wanted = true;
    }
  }

  void RecordServed(GroupSet reached) {
    const uint64_t lossless_since = Self().lossless_since;
    if (has_contacts_ && (!(reached - served_).empty() || lossless_since != recorded_lossless_) &&
        AskHere("SELECT pgquorum_internal.record_served_groups('" +
                std::to_string(static_cast<int64_t>(reached.bits)) + "')")) {
      served_ = reached;
      recorded_lossless_ = lossless_since;
    }
  }

  // False if the link was open.
  bool Open(int group, StringInfo failures) {
    Link& link = links_[group];
    bool attempted = false;
    std::ignore = InTransaction([&] {
      const GroupAddress address = AddressOf(group);
      if (link.LeadsTo(address)) {
        return;
      }
      attempted = true;
      resetStringInfo(failures);
      if (link.OpenGroup(group, failures)) {
        SlotOfGroup(group).timeline = link.timeline();
      } else if (!GroupSet{OwnSlot().unreachable}.Has(group)) {
        ereport(WARNING, (errmsg("could not reach shard group \"%s\"", address.name),
                          errdetail_internal("%s", pchomp(failures->data))));
      }
    });
    return attempted;
  }

  void CollectCommits(int group) {
    GroupSlot& slot = SlotOfGroup(group);
    if (const int64_t start_us = slot.seen_start_us;
        !links_[group].is_open() || start_us != slot.collected_start_us) {
      standbys_.CollectCommits(group);
      slot.collected_start_us = start_us;
    }
  }

  void Connect(int group) {
    const Link& link = links_[group];
    CollectCommits(group);
    StringInfo failures = makeStringInfo();
    if (!Open(group, failures) || !has_contacts_) {
      return;
    }
    served_ = served_ - GroupSet::Of(group);
    if (link.refused() && AskHere("SELECT pgquorum_internal.adopt_after_switchover(" +
                                  std::to_string(group) + ")") == "t") {
      Open(group, failures);
    }
    const char* reason =
        link.refused() ? remote::ErrorMessage(link.result()) : pchomp(failures->data);
    // A server reports a failed login in its own encoding.
    const bool readable =
        *reason != '\0' && pg_verifymbstr(reason, static_cast<int>(strlen(reason)), true);
    RecordContact(group, nullptr, link.timeline() == 0 && readable ? reason : nullptr);
    // Opening may have shown a new start. Left to the next round, it would keep the group
    // resolving until then.
    if (link.is_open()) {
      CollectCommits(group);
    }
  }

  static bool RecordContact(int group, const char* watermark, const char* refusal) {
    const auto literal = [](const char* value) -> const char* {
      return value == nullptr ? "NULL" : quote_literal_cstr(value);
    };
    return AskHere(psprintf("SELECT pgquorum_internal.record_shard_contact(%d, %s, %s)", group,
                            literal(watermark), literal(refusal)))
        .has_value();
  }

  // It is recorded here only after the group's quorum has it, so no failover takes it back.
  bool AdvanceWatermark(int group, TimestampTz written) {
    if (links_[group].level() < GroupLevel::kObjects) {
      const std::optional<std::string> function =
          Ask(group, "SELECT pg_catalog.to_regproc('pgquorum_internal.shard_advance_watermark')");
      if (!function || function->empty()) {
        return function.has_value();  // a group of release 0.2.0 has no watermark
      }
    }
    // Only the time of the write is demanded, so that a dump which began after it suffices.
    const int64 age_us = std::max<int64>(GetCurrentTimestamp() - written, 0);
    const std::optional<std::string> watermark =
        Ask(group, "SELECT pgquorum_internal.shard_advance_watermark() - interval '1 us' * " +
                       std::to_string(age_us));
    return watermark && (watermark->empty() || RecordContact(group, watermark->c_str(), nullptr));
  }

  // Each in its own commit, so that a locked row holds back only its group.
  void AdvanceWatermarks(GroupSet groups) {
    for (const int group : has_contacts_ ? groups : GroupSet()) {
      if (int64_t written = SlotOfGroup(group).written_us;
          written != 0 && AdvanceWatermark(group, written)) {
        SlotOfGroup(group).written_us.compare_exchange_strong(written, 0);
      }
    }
  }

  std::optional<std::string> Ask(int group, const std::string& sql) {
    Link& link = links_[group];
    if (link.timeline() == 0 || !pg::Try([&] { link.Run(sql.c_str(), kUnreachableMs); }).ok() ||
        !link.succeeded()) {
      return std::nullopt;
    }
    return PQntuples(link.result()) > 0 ? PQgetvalue(link.result(), 0, 0) : "";
  }

  void FindDeadlock(GroupSet groups) {
    std::string remote;
    for (const int group : groups) {
      std::istringstream pids(Ask(group, "SELECT pgquorum_internal.shard_waits()").value_or(""));
      GroupWaits waits;
      for (int waiter = 0, holder = 0; pids >> waiter >> holder;) {
        waits.emplace(waiter, holder);
      }
      for (const auto& [waiter, holder] : BypassStandbys(waits)) {
        remote += (remote.empty() ? "{" : ",{") + std::to_string(waiter) + "," +
                  std::to_string(holder) + "}";
      }
    }
    std::istringstream edges(
        remote.empty()
            ? ""
            : AskHere("SELECT pgquorum_internal.wait_edges('{" + remote + "}')").value_or(""));
    const WaitGraph earlier = std::exchange(waits_, {});
    for (WaitEdge edge; edges >> edge.waiter.began_us >> edge.waiter.pid >> edge.holder.began_us >>
                        edge.holder.pid >> edge.remote;) {
      waits_.insert(edge);
    }
    const Waiter victim = ChooseVictim(earlier, waits_).value_or(Waiter());
    OwnSlot().victim_began_us = victim.began_us;
    OwnSlot().victim_pid = victim.pid;
  }

  void PublishVersions(GroupSet reached) {
    GroupSet groups;
    for (const int group : reached) {
      if (links_[group].level() >= GroupLevel::kObjects) {
        groups.Add(group);
      }
    }
    publisher_.RunRound(groups);
  }

  void RecordMembers(GroupSet groups) {
    for (const int group : since_members_.Lap(kMembersMs) ? groups : GroupSet()) {
      if (const std::optional<std::string> facts =
              Ask(group, "SELECT pgquorum_internal.shard_facts()")) {
        AskHere("SELECT pgquorum_internal.record_shard_facts(" + std::to_string(group) + ", " +
                quote_literal_cstr(facts->c_str()) + ")");
      }
    }
  }

  static void WatchMoves() {
    std::istringstream row(AskHere("SELECT pgquorum_internal.move_figures()").value_or(""));
    CoordinatorSlot& slot = OwnSlot();
    if (int64_t work = 0, open = 0, failed = 0, changes = 0;
        row >> work >> open >> failed >> changes) {
      slot.open_moves = open;
      slot.failed_moves = failed;
      slot.pending_changes = changes;
      if (work > 0 && slot.mover_pid == 0) {
        std::ignore = pg::Try([] { StartWorker("mover", MyDatabaseId); });
      }
    }
  }

  std::map<int, Link> links_;
  VersionPublisher publisher_{
      [this](int group, const std::string& sql) { return Ask(group, sql); }};
  StandbyReports standbys_;
  GroupSet known_;
  GroupSet served_;  // whose present connection shard_contact knows
  uint64_t recorded_lossless_ = 0;
  bool has_contacts_ = false;  // not before ALTER EXTENSION UPDATE
  WaitGraph waits_;
  Stopwatch since_members_;
};

}  // namespace

}  // namespace pgquorum::sharding

PGQUORUM_EXPORT void pgquorum_sharding_resolver_main(Datum database) {
  using namespace pgquorum;
  sharding::BecomeWorker(DatumGetObjectId(database), &sharding::CoordinatorSlot::resolver_pid);
  pg::Boundary([] {
    Status status;
    for (sharding::Resolver resolver; status.ok() && resolver.RunRound();) {
      capabilities::NoteUse(capabilities::Capability::kSharding, shmem::BootTimeNs());
      const long pause_ms = resolver.PauseMs();
      status = pg::Try([pause_ms] { sharding::IdleFor(pause_ms); });
    }
    return status;
  });
}
