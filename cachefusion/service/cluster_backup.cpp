#include "cachefusion/service/cluster_backup.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kRenewHoldUs = 5'000'000;
}  // namespace

ClusterBackup::ClusterBackup(const Instance& instance, Roster roster, const std::string& directory,
                             BackupCounters& counters)
    : instance_(instance),
      members_(instance.storage, instance.files, instance.client, std::move(roster)),
      directory_(directory),
      counters_(counters),
      pages_({instance.segment_files, instance.files.directory}, {instance.files.fs, directory},
             instance.storage.latches(), counters),
      copy_(instance.files.fs, directory) {}

Status ClusterBackup::Hold() {
  const uint64_t now = instance_.waits.NowUs();
  if (held_at_us_ != 0 && now - held_at_us_ <= kRenewHoldUs) {
    return Status::Ok();
  }
  held_at_us_ = now;
  return members_.AskAll(BackupStep::kHold).status();
}

Result<bool> ClusterBackup::Begin(uint64_t /*storage_id*/) {
  Status status = Hold();
  const auto controls = status.ok() ? ReadControls(instance_.files) : status;
  Result<bool> quiet = controls.ok() ? members_.NoSegmentIsBeingRemoved() : controls.status();
  if (!quiet.ok() || !quiet.value()) {
    return quiet;
  }
  checkpoints_ = controls.value();
  status = pages_.Begin();
  return status.ok() ? Result<bool>(true) : status;
}

Result<bool> ClusterBackup::Step() {
  if (Status held = Hold(); !held.ok()) {
    return held;
  }
  if (!replay_) {
    return pages_.Step();
  }
  counters_.redo_bytes.store(replay_->replayed_bytes());
  return replay_->Step();
}

Result<bool> ClusterBackup::Cut(const std::function<void()>& note) {
  const Status held = Hold();
  const auto taken = held.ok() ? members_.Take([&](ClusterCut&) { note(); }) : held;
  if (!taken.ok() || !taken.value()) {
    return taken.ok() ? Result<bool>(false) : taken.status();
  }
  cut_ = taken.value().value_or(ClusterCut());
  std::vector<ThreadSpan> spans;
  spans.reserve(cut_.ends.size());
  for (const RosterEntry& member : members_.roster().entries) {
    spans.push_back({member.incarnation, checkpoints_[member.instance].checkpoint,
                     cut_.ends.at(member.incarnation)});
  }
  replay_.emplace(instance_.files, members_.roster().storage_id, spans, copy_);
  return true;
}

// The copy is whole, whatever has become of the members.
void ClusterBackup::Release() {
  (void)members_.AskAll(BackupStep::kRelease);
}

Status ClusterBackup::Finish(const StorageIdentity& identity) {
  Release();
  return SealCopy({instance_.files.fs, directory_}, cut_, identity);
}

}  // namespace pgquorum::fusion
