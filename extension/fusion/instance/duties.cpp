#include "extension/fusion/instance/duties.h"

#include <unistd.h>

#include "base/atomics.h"
#include "cachefusion/service/catalog_protocol.h"
#include "cachefusion/storage/votes.h"
#include "cachefusion/tx/cluster_commit.h"
#include "extension/fusion/engine/leaks.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/vote.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/standby.h"
#include "utils/timestamp.h"
}

#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"

namespace pgquorum::fusion::server {
namespace {

constexpr uint64_t kPastImagesTimeoutUs = 1'000'000;

bool HasReplayedAdmission() {
  TimeLineID timeline = 0;
  const XLogRecPtr replayed = GetXLogReplayRecPtr(&timeline);
  return CatalogProtocol(Client()).IsAdmitted(timeline, replayed);
}

// A primary that lacks the last catalog change would name segments that are gone.
Status ClaimRegistry() {
  Result<StorageIdentity> identity = ReadIdentity(StorageFileSystem(), Directory());
  if (!identity.ok()) {
    return identity.status();
  }
  const Result<bool> known =
      HistoryIncludes(identity.value().catalog_timeline, identity.value().catalog_position);
  if (!known.ok()) {
    return known.status();
  }
  if (!known.value() && !guc::fusion_accept_older_catalogs) {
    return Status::Error(kErrForeignStorage,
                         "this primary lacks the last schema change of fusion tables")
        .WithDetail("A failover has lost commits, so tables may name storage that is gone.")
        .WithHint(
            "Set pgquorum.fusion_accept_older_catalogs to on, and run system.fusion_check().");
  }
  if (Status repaired = RepairRegistryHere(); !repaired.ok()) {
    return repaired;
  }
  const uint64_t generation = shmem::Attach()->gate.epoch_generation.load();
  if (generation == identity.value().generation) {
    return Status::Ok();
  }
  identity.value().generation = generation;
  return WriteIdentity(StorageFileSystem(), Directory(), identity.value());
}

}  // namespace

Status InstanceDuties::Resolve(const Roster& roster, bool primary) {
  for (const RosterEntry& entry : roster.entries) {
    std::atomic<uint64_t>& resolved = Member().resolved[entry.instance.value() - 1U];
    if (entry.live() || entry.resolved || resolved.load() == entry.incarnation.value()) {
      continue;
    }
    const Result<bool> done = ResolveLife(Files(), entry, engine_.transactions,
                                          primary ? ClusterCommit::Decided(Decided) : nullptr);
    if (!done.ok()) {
      return done.status();
    }
    if (done.value()) {
      resolved.store(entry.incarnation.value());
    }
  }
  return Status::Ok();
}

Result<bool> InstanceDuties::TakeOver(const Roster& roster) {
  CatalogProtocol catalog(Client());
  if (takeover_lsn_ == 0) {
    // The snapshot makes standbys release the locks of the old primary's transactions.
    const Status logged = pg::Try([&] {
      LogStandbySnapshot();
      takeover_lsn_ = FlushAllWal();
    });
    if (!logged.ok()) {
      return logged;
    }
    catalog.AskForReplay(takeover_lsn_);
  }
  // An instance that has replayed what the failover took back never gets here.
  if (!catalog.IsReplayed(takeover_lsn_) || !roster.Unresolved().empty() ||
      Member().unresolved.load()) {
    return false;
  }
  catalog.TakeOver(roster.epoch);
  ServerWaits().Signal(Member().service.progress);
  ereport(LOG, (errmsg("this fusion instance owns the catalogs")));
  if (!guc::fusion_accept_older_catalogs) {
    BeginLeakSearch();
  }
  return true;
}

Result<bool> InstanceDuties::Open(const Roster& roster, bool primary) {
  const bool admitted = primary ? Member().service.catalog.owned.load() : HasReplayedAdmission();
  if (!admitted || !roster.Unresolved().empty()) {
    return false;
  }
  // The members have sent their clocks; those of all former lives are in the control files.
  const Result<StorageHistory> history = ReadStorageHistory(Files());
  Status status =
      history.ok() ? WriteMarker(DataDir, {roster.storage_id, {}, {}}) : history.status();
  if (!status.ok()) {
    return status;
  }
  RaiseTo(engine_.storage.shared().scn, history.value().scn);
  Memory()->opened_at = GetCurrentTimestamp();
  Memory()->checkpoint_at.store(Memory()->opened_at);
  ChangeState(OpenState::kOpen);
  WarnOfOtherLocations();
  ereport(LOG, (errmsg("fusion storage is open")));
  return true;
}

Status InstanceDuties::RenewVote() {
  const uint64_t now = ServerWaits().NowUs();
  if (now < next_vote_us_) {
    return Status::Ok();
  }
  next_vote_us_ = now + kVoteEveryMs * 1000;
  const Result<StorageIdentity> identity = ReadIdentity(StorageFileSystem(), Directory());
  if (identity.ok() || storage_seen_us_ == 0) {
    storage_seen_us_ = now;
  }
  if (!identity.ok() && now - storage_seen_us_ < uint64_t{kOutageTimeoutMs} * 1000) {
    return identity.status();
  }
  if (!identity.ok() || identity.value().storage_id != engine_.storage.shared().storage_id.load()) {
    Status lost = Status::Error(kErrStorageClosed, "the fusion storage is lost")
                      .WithDetail(identity.ok() ? "Another one is in its place."
                                                : identity.status().message());
    ReportState(OpenState::kBroken, lost);
    engine_.storage.shared().redo.broken.store(1);
    return lost;
  }
  const RosterEntry& self = Member().self;
  Memory()->vote.store(self.boot);
  char host[kHostNameMax + 1] = {};
  gethostname(host, kHostNameMax);
  const auto renewal =
      static_cast<uint64_t>((GetCurrentTimestamp() - shmem::Attach()->boot.started_us) / 1'000'000);
  const Result<std::optional<Vote>> last =
      ReadVote(StorageFileSystem(), Directory(), self.instance);
  return ReplaceVote(self.instance, {self.boot, renewal, true, GetCurrentTimestamp(), "", host},
                     last.ok() && last.value().value_or(Vote()).damaged);
}

Result<bool> InstanceDuties::Step() {
  const Result<Roster> applied = AppliedRoster();
  Status status = applied.ok() ? RenewVote() : applied.status();
  if (!status.ok() || applied.value().epoch.value() != Member().unfrozen_epoch.load()) {
    return status.ok() ? Result<bool>(false) : status;
  }
  const Roster& roster = applied.value();
  // As with its own pages, half of the redo may lie behind past images.
  if (const uint64_t end = engine_.storage.redo().end().value(); end > MaxRedoBytes() / 2) {
    RaiseTo(Member().service.write_past_images_before, end - MaxRedoBytes() / 2);
  }
  const bool primary = roster.primary == Member().self.incarnation && IsSettledPrimary();
  const bool takes_over = primary && !Member().service.catalog.owned.load();
  // Before any outcome is taken from this server's commit log.
  status = takes_over && takeover_lsn_ == 0 ? ClaimRegistry() : Status::Ok();
  if (status.ok()) {
    status = Resolve(roster, primary);
  }
  if (status.ok() && roster != cleaned_) {
    status = RemoveRetiredRedo(Files(), roster);
    cleaned_ = status.ok() ? roster : cleaned_;
  }
  Result<bool> finished = status.ok() ? Result<bool>(true) : status;
  if (finished.ok() && takes_over) {
    finished = TakeOver(roster);
  }
  if (finished.ok() && Memory()->state.load() != OpenState::kOpen) {
    finished = Open(roster, primary);
  }
  return finished.ok() ? Result<bool>(!finished.value()) : finished;
}

void InstanceDuties::ReleasePastImages() {
  const uint64_t end = engine_.storage.redo().end().value();
  RaiseTo(Member().service.write_past_images_before, end + 1);
  const uint64_t give_up_at = ServerWaits().NowUs() + kPastImagesTimeoutUs;
  // What is left only holds the checkpoint back.
  (void)Client().AwaitProgress([&] {
    const uint64_t oldest = engine_.storage.shared().past_images_from.load();
    return oldest == 0 || oldest > end || ServerWaits().NowUs() > give_up_at;
  });
}

}  // namespace pgquorum::fusion::server
