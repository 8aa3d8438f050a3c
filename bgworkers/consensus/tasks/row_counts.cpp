// Autovacuum's row counts follow the primary: standbys keep a copy, and a new primary adds the
// newest copy in the cluster to its own statistics.
#include <algorithm>
#include <utility>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/policy/cache_policy.h"
#include "pgcommon/compat_stats.h"

extern "C" {
#include "access/xlog.h"
}

namespace pgquorum::consensus {
namespace {

class RowCountsTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (host.node_identity().witness) {
      return failover::kNever;
    }
    // The startup process loads or discards the statistics before slots become usable.
    if (!SlotsUsable().ok()) {
      return state.Now() + kInterval;
    }
    const bool standby = RecoveryInProgress();
    if (!std::exchange(started_, true)) {
      restore_due_ = standby;
      has_own_ = standby && !Scan(compat::AfterScan::kKeep).tables.empty();
    }
    TakeAnswer();
    const failover::Appointment& appointment = state.cluster.appointment();
    if (standby) {
      const caches::CountsStamp offer = OfferOf(state, appointment.node);
      DropAbandonedCopy(state, offer != caches::CountsStamp());
      if (offer != caches::CountsStamp() && offer != copy_.stamp) {
        Fetch(state, host, appointment.node);
      }
    } else if (appointment.node == state.self && appointment.settled) {
      if (restore_due_) {
        Restore(state, host);
      } else {
        Publish(state, host.server().facts().history);
      }
    }
    host.Gossip(caches::kRowCountsTopic, HasCopy() ? Encode(copy_.stamp) : "");
    const bool restoring = !standby && restore_due_;
    return state.Now() + (question_.open() || restoring ? kPoll : kInterval);
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (request != caches::kRowCountsTopic) {
      return std::nullopt;
    }
    if (Status allowed = CheckCallerHasData(state, caller); !allowed.ok()) {
      return allowed;
    }
    return HasCopy() ? Outcome(Encode(copy_)) : Status::Error("55000", "there are no row counts");
  }

 private:
  static constexpr int kAnswerTimeoutMs = 5000;
  static constexpr failover::TimeNs kInterval = 1000 * failover::kMs;
  static constexpr failover::TimeNs kPoll = 100 * failover::kMs;
  // For the standbys to follow, and for a fetch from one of them.
  static constexpr failover::TimeNs kRestoreTimeout = 15'000 * failover::kMs;
  // A backend may keep its counts to itself for a minute.
  static constexpr failover::TimeNs kFlushDelay = 65'000 * failover::kMs;
  static constexpr failover::TimeNs kCopyLifetime = 60'000 * failover::kMs;
  static constexpr std::size_t kTablesPerStep = 5000;

  static caches::CountsStamp OfferOf(const NodeState& state, failover::NodeId node) {
    return node == state.self ? caches::CountsStamp()
                              : caches::DecodeStamp(state.Gossip(node, caches::kRowCountsTopic));
  }

  static compat::ScannedCounts Scan(compat::AfterScan after) {
    compat::ScannedCounts scanned;
    const Status status = Guarded("could not read autovacuum's row counts", [&] {
      compat::ReleaseDroppedStatistics();
      compat::ScanRowCounts(after, caches::kMaxScannedEntries, scanned);
    });
    if (!status.ok()) {
      LogLine(status.message());
    }
    return scanned;
  }

  // Under a primary of an older release, or in a standby cluster, the copy would only get older.
  void DropAbandonedCopy(const NodeState& state, bool offered) {
    const failover::NodeReport* primary = state.FreshReport(state.cluster.appointment().node);
    const bool serves = primary != nullptr && primary->pg == failover::PgState::kPrimary;
    if (offered || (!serves && state.cluster.IsPrimaryCluster())) {
      confirmed_at_ = state.Now();
    } else if (state.Now() - confirmed_at_ > kCopyLifetime) {
      copy_ = {};
    }
  }

  bool HasCopy() const { return copy_.stamp != caches::CountsStamp(); }

  void Fetch(const NodeState& state, TaskHost& host, failover::NodeId from) {
    if (!question_.open() && state.Now() >= fetch_at_) {
      fetch_at_ = state.Now() + kInterval;
      question_.Ask(host.peer_transport(), from, caches::kRowCountsTopic, kAnswerTimeoutMs);
    }
  }

  void TakeAnswer() {
    const Outcome answer = question_.Take();
    std::optional<caches::RowCounts> fetched =
        answer && answer->ok() ? caches::DecodeRowCounts(answer->value()) : std::nullopt;
    if (!fetched) {
      return;
    }
    copy_ = std::move(*fetched);
    if (std::exchange(has_own_, false)) {
      Scan(compat::AfterScan::kZero);
    }
  }

  // False when there is none to wait for.
  bool SeekNewerCopy(const NodeState& state, TaskHost& host) {
    failover::NodeId holder;
    caches::CountsStamp newest = copy_.stamp;
    bool absent = false;
    for (const auto& [id, member] : state.cluster.members()) {
      // The former primary's last offer outlives it for a moment.
      if (!state.IsWorkingCopy(id)) {
        absent = absent || member.data();
      } else if (const caches::CountsStamp offer = OfferOf(state, id); offer > newest) {
        holder = id;
        newest = offer;
      }
    }
    if (holder) {
      Fetch(state, host, holder);
    }
    return holder || (absent && !HasCopy());
  }

  void Restore(const NodeState& state, TaskHost& host) {
    if (restore_by_ == 0) {
      restore_by_ = state.Now() + kRestoreTimeout;
      fetch_at_ = 0;
      question_ = {};  // the former primary may be silent
    }
    if (!has_own_ && restored_ == 0 && state.Now() < restore_by_ && SeekNewerCopy(state, host)) {
      return;
    }
    question_ = {};
    const std::size_t end = std::min(restored_ + kTablesPerStep, copy_.tables.size());
    const Status added = Guarded("could not restore autovacuum's row counts", [&] {
      for (; restored_ < end; ++restored_) {
        compat::AddRowCounts(copy_.tables[restored_]);
      }
    });
    restore_due_ = added.ok() && restored_ < copy_.tables.size();
    if (!added.ok()) {
      LogLine(added.message());
    }
  }

  void Publish(const NodeState& state, const failover::History& wal) {
    if (std::exchange(wal_end_, wal.end) != wal.end) {
      scan_until_ = state.Now() + kFlushDelay;
    }
    if (state.Now() < scan_at_ || scan_at_ > scan_until_) {
      return;
    }
    compat::ScannedCounts scanned = Scan(compat::AfterScan::kKeep);
    scan_at_ = state.Now() + caches::CountsInterval(scanned.entries);
    caches::KeepBusiestTables(scanned.tables);
    if (scanned.tables != copy_.tables || copy_.stamp.timeline != wal.timeline.value()) {
      copy_.stamp = {wal.timeline.value(), UnixMicroseconds(),
                     static_cast<uint32_t>(scanned.tables.size())};
      copy_.tables = std::move(scanned.tables);
    }
  }

  bool started_ = false;
  // A primary has its counts already if only the worker was restarted.
  bool restore_due_ = false;
  // The server has kept the counts of its time as the primary through a clean shutdown.
  bool has_own_ = false;
  caches::RowCounts copy_;
  PeerQuestion question_;
  failover::TimeNs confirmed_at_ = 0;
  failover::TimeNs fetch_at_ = 0;
  failover::TimeNs restore_by_ = 0;
  std::size_t restored_ = 0;  // tables of `copy_`
  failover::Lsn wal_end_;
  failover::TimeNs scan_at_ = 0;
  failover::TimeNs scan_until_ = 0;
};

const RegisteredTask<RowCountsTask> kRowCountsTask;

}  // namespace
}  // namespace pgquorum::consensus
