#include "cachefusion/service/cluster_backup.h"

#include <algorithm>

#include "base/storage/errors.h"
#include "cachefusion/storage/recovery.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kRenewHoldUs = 5'000'000;
constexpr InstanceId kStandalone(1);

Status MembersChanged() {
  return Status::Error("40001", "a fusion instance joined or left during the backup")
      .WithHint("Try again when system.fusion_members shows nothing but members.");
}

}  // namespace

ClusterBackup::ClusterBackup(const Instance& instance, Roster roster, const std::string& directory,
                             BackupCounters& counters)
    : instance_(instance),
      roster_(std::move(roster)),
      directory_(directory),
      counters_(counters),
      pages_({instance.segment_files, instance.files.directory}, {instance.files.fs, directory},
             instance.storage.latches(), counters),
      copy_(instance.files.fs, directory) {}

Result<std::vector<ThreadState>> ClusterBackup::AskAll(BackupStep step) {
  held_at_us_ = instance_.waits.NowUs();
  std::vector<ThreadState> states;
  for (const RosterEntry& member : roster_.entries) {
    const Result<std::string> reply = instance_.client.Call(
        member.instance, {kBackupCall, static_cast<uint64_t>(step), roster_.epoch.value(), 0});
    const Result<CallArguments> state =
        reply.ok() ? DecodeArguments(reply.value()) : reply.status();
    if (!state.ok()) {
      return reply.ok() ? MembersChanged() : reply.status();
    }
    states.push_back({state.value()[0], state.value()[1], state.value()[2], state.value()[3]});
  }
  return states;
}

Result<bool> ClusterBackup::NoSegmentIsBeingRemoved() {
  const Result<std::vector<uint64_t>> removals = instance_.storage.UnfinishedRemovals();
  return removals.ok() ? Result<bool>(removals.value().empty()) : removals.status();
}

Status ClusterBackup::NoteCheckpoints() {
  const Result<std::map<InstanceId, ControlState>> controls = ReadControls(instance_.files);
  if (!controls.ok()) {
    return controls.status();
  }
  controls_ = controls.value();
  // The transactions of a life that is gone are resolved; a member's numbers come with the cut.
  for (auto& [instance, control] : controls_) {
    control.oldest_unresolved = control.next_transaction;
  }
  return Status::Ok();
}

Result<bool> ClusterBackup::Begin(uint64_t /*storage_id*/) {
  if (!std::ranges::all_of(roster_.entries, &RosterEntry::live)) {
    return MembersChanged();
  }
  Status status = AskAll(BackupStep::kHold).status();
  status = status.ok() ? NoteCheckpoints() : status;
  Result<bool> quiet = status.ok() ? NoSegmentIsBeingRemoved() : status;
  if (!quiet.ok() || !quiet.value()) {
    return quiet;
  }
  status = pages_.Begin();
  return status.ok() ? Result<bool>(true) : status;
}

Result<bool> ClusterBackup::Step() {
  if (instance_.waits.NowUs() - held_at_us_ > kRenewHoldUs) {
    if (Status held = AskAll(BackupStep::kHold).status(); !held.ok()) {
      return held;
    }
  }
  if (!replay_) {
    return pages_.Step();
  }
  counters_.redo_bytes.store(replay_->replayed_bytes());
  return replay_->Step();
}

Result<bool> ClusterBackup::Cut(const std::function<void()>& note) {
  // The first round lets the changes end that had begun.
  Result<std::vector<ThreadState>> before = AskAll(BackupStep::kPause);
  before = before.ok() ? AskAll(BackupStep::kPause) : before;
  const Result<bool> quiet = before.ok() ? NoSegmentIsBeingRemoved() : before.status();
  if (!quiet.ok()) {
    return quiet.status();
  }
  note();
  const Result<std::vector<ThreadState>> after = AskAll(BackupStep::kResume);
  if (!after.ok()) {
    return after.status();
  }
  if (!quiet.value() || !std::ranges::equal(before.value(), after.value(), {},
                                            &ThreadState::redo_end, &ThreadState::redo_end)) {
    return false;
  }
  std::vector<ThreadSpan> spans;
  for (std::size_t i = 0; i < roster_.entries.size(); ++i) {
    ControlState& control = controls_[roster_.entries[i].instance];
    control.oldest_unresolved = before.value()[i].oldest_unresolved;
    control.next_transaction = after.value()[i].next_transaction;
    control.next_scn = after.value()[i].scn;
    spans.push_back({roster_.entries[i].incarnation, control.checkpoint,
                     RedoAddress(after.value()[i].redo_end)});
  }
  replay_.emplace(instance_.files, roster_.storage_id, spans, copy_);
  return true;
}

Status ClusterBackup::Finish(const StorageIdentity& identity) {
  (void)AskAll(BackupStep::kRelease);  // the copy is whole, whatever has become of the members
  ControlState& first = controls_[kStandalone];
  first.incarnation = roster_.last + 1;
  first.checkpoint = RedoAddress(kFirstRedoAddress);
  for (auto& [instance, control] : controls_) {
    first.next_scn = std::max(first.next_scn, control.next_scn);
    control.storage_id = identity.storage_id;
    if (Status written = instance == kStandalone
                             ? Status::Ok()
                             : CreateControl({instance_.files.fs, directory_}, instance, control);
        !written.ok()) {
      return written;
    }
  }
  return CreateStorage(instance_.files.fs, directory_, identity, kStandalone, first);
}

}  // namespace pgquorum::fusion
