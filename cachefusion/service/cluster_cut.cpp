#include "cachefusion/service/cluster_cut.h"

#include <algorithm>

#include "cachefusion/storage/recovery.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr InstanceId kStandalone(1);

Status MembersChanged() {
  return Status::Error("40001", "a fusion instance joined or left during the backup")
      .WithHint("Try again when system.fusion_members shows nothing but members.");
}

}  // namespace

Result<std::vector<ThreadState>> CutTaker::AskAll(BackupStep step) {
  if (!std::ranges::all_of(roster_.entries, &RosterEntry::live)) {
    return MembersChanged();
  }
  std::vector<ThreadState> states;
  for (const RosterEntry& member : roster_.entries) {
    const Result<std::string> reply = client_.Call(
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

Result<bool> CutTaker::NoSegmentIsBeingRemoved() {
  const Result<std::vector<uint64_t>> removals = storage_.UnfinishedRemovals();
  return removals.ok() ? Result<bool>(removals.value().empty()) : removals.status();
}

Result<std::optional<ClusterCut>> CutTaker::Take(const std::function<void(ClusterCut&)>& note) {
  const Result<std::map<InstanceId, ControlState>> controls = ReadControls(files_);
  // The first round lets the changes end that had begun.
  Result<std::vector<ThreadState>> before =
      controls.ok() ? AskAll(BackupStep::kPause) : controls.status();
  before = before.ok() ? AskAll(BackupStep::kPause) : before;
  const Result<bool> quiet = before.ok() ? NoSegmentIsBeingRemoved() : before.status();
  if (!quiet.ok()) {
    return quiet.status();
  }
  ClusterCut cut;
  note(cut);
  const Result<std::vector<ThreadState>> after = AskAll(BackupStep::kResume);
  if (!after.ok()) {
    return after.status();
  }
  if (!quiet.value() || !std::ranges::equal(before.value(), after.value(), {},
                                            &ThreadState::redo_end, &ThreadState::redo_end)) {
    return std::optional<ClusterCut>();
  }
  // The first page may have been marked since the control files were read.
  const auto latest = HasVisibilityMap(controls.value()) ? controls : ReadControls(files_);
  if (!latest.ok()) {
    return latest.status();
  }
  cut.visibility_map = HasVisibilityMap(latest.value());
  cut.last = roster_.last;
  cut.controls = controls.value();
  // The transactions of a life that is gone are resolved.
  for (auto& [instance, control] : cut.controls) {
    control.oldest_unresolved = control.next_transaction;
  }
  for (std::size_t i = 0; i < roster_.entries.size(); ++i) {
    ControlState& control = cut.controls[roster_.entries[i].instance];
    control.oldest_unresolved = before.value()[i].oldest_unresolved;
    control.next_transaction = after.value()[i].next_transaction;
    control.next_scn = after.value()[i].scn;
    cut.ends[roster_.entries[i].incarnation] = RedoAddress(after.value()[i].redo_end);
  }
  return std::optional(std::move(cut));
}

Status SealCopy(const StorageFiles& copy, ClusterCut cut, const StorageIdentity& identity) {
  ControlState& first = cut.controls[kStandalone];
  first.incarnation = cut.last + 1;
  first.checkpoint = RedoAddress(kFirstRedoAddress);
  Status status;
  for (auto& [instance, control] : cut.controls) {
    first.next_scn = std::max(first.next_scn, control.next_scn);
    control.visibility_map = cut.visibility_map;
    control.storage_id = identity.storage_id;
    control.known = {};  // that was said of the original's files
    status =
        status.ok() && instance != kStandalone ? CreateControl(copy, instance, control) : status;
  }
  return status.ok() ? CreateStorage(copy.fs, copy.directory, identity, kStandalone, first)
                     : status;
}

}  // namespace pgquorum::fusion
