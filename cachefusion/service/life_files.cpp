#include "cachefusion/service/life_files.h"

#include <algorithm>
#include <vector>

#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/redo_hold.h"
#include "cachefusion/storage/repair.h"

#include "base/pure.h"

namespace pgquorum::fusion {

Result<std::optional<ControlState>> ReadControlOfLife(const StorageFiles& files,
                                                      InstanceId instance, Incarnation life) {
  const Result<ControlState> control = ReadControl(files.fs, files.directory, instance);
  if (!control.ok() && control.status().sqlstate() != kErrFileMissing) {
    return control.status();
  }
  if (Status lost = control.ok() ? Status::Ok() : CheckInstanceFiles(files.fs, files.directory);
      !lost.ok()) {
    return lost;
  }
  return control.ok() && control.value().incarnation == life ? std::optional(control.value())
                                                             : std::nullopt;
}

Result<bool> ResolveLife(const StorageFiles& files, const RosterEntry& life,
                         Transactions& transactions, const ClusterCommit::Decided& decided) {
  const Result<std::optional<ControlState>> found =
      ReadControlOfLife(files, life.instance, life.incarnation);
  if (!found.ok()) {
    return found.status();
  }
  const ControlState control = found.value().value_or(ControlState());
  return ClusterCommit(transactions)
      .Resolve(life.instance, control.oldest_unresolved, control.next_transaction, decided);
}

// Whole or not at all: every joiner reads it.
Status CreateControl(const StorageFiles& files, InstanceId instance, ControlState control) {
  control.sequence = 0;
  return ReplaceControl(files.fs, files.directory, instance, control);
}

Status BeginLife(Storage& storage, const StorageFiles& files, uint64_t storage_id,
                 const RosterEntry& self) {
  Result<ControlState> control = ReadControl(files.fs, files.directory, self.instance);
  Status status = control.status();
  if (!status.ok() && status.sqlstate() == kErrFileMissing) {
    // Rows may name the numbers in its transaction table, and nothing says how many there are.
    const std::string table = SegmentFileName(self.instance.value(), 0);
    if (files.fs.Open(JoinPath(files.directory, table), OpenMode::kRead).ok()) {
      return DamagedFile(ControlName(self.instance), "is missing")
          .WithHint(std::string(kRestoreHint) +
                    " A standalone server's backup from before 0.4.0 lacks the file: dump its "
                    "fusion tables, and load them into a new storage.");
    }
    ControlState first;
    first.storage_id = storage_id;
    control = first;
    status = CreateControl(files, self.instance, first);
  }
  if (status.ok()) {
    status = DoubleWrite::Create(files.fs, files.directory, self.instance);
  }
  if (!status.ok()) {
    return status;
  }
  control.value().incarnation = self.incarnation;
  control.value().oldest_unresolved = control.value().next_transaction;
  return storage.Open(control.value());
}

Result<std::map<InstanceId, ControlState>> ReadControls(const StorageFiles& files) {
  std::map<InstanceId, ControlState> controls;
  for (uint8_t i = 1; i <= kMaxInstances; ++i) {
    const Result<ControlState> control = ReadControl(files.fs, files.directory, InstanceId(i));
    if (control.ok()) {
      controls[InstanceId(i)] = control.value();
    } else if (control.status().sqlstate() != kErrFileMissing) {
      return control.status();
    }
  }
  return controls;
}

bool HasVisibilityMap(const std::map<InstanceId, ControlState>& controls) {
  return std::ranges::any_of(controls, [](const auto& one) { return one.second.visibility_map; });
}

Result<StorageHistory> ReadStorageHistory(const StorageFiles& files) {
  const Result<std::map<InstanceId, ControlState>> controls = ReadControls(files);
  if (!controls.ok()) {
    return controls.status();
  }
  StorageHistory history;
  for (const auto& [instance, control] : controls.value()) {
    history.incarnation = std::max(history.incarnation, control.incarnation);
    history.scn = std::max(history.scn, control.next_scn);
  }
  return history;
}

Status RemoveRetiredRedo(const StorageFiles& files, const Roster& roster) {
  const Result<std::vector<std::string>> names = files.fs.List(files.directory);
  if (!names.ok()) {
    return names.status();
  }
  const RedoHold hold = RedoHoldInForce(files.fs, files.directory);
  for (const std::string& name : names.value()) {
    const std::optional<RedoFileId> id = ParseRedoFileName(name.substr(0, name.find(".partial")));
    const RosterEntry* life = id ? roster.Find(id->incarnation) : nullptr;
    if (!id || id->incarnation > roster.last || (life != nullptr && !life->retired) ||
        hold.NeededFrom(id->incarnation) != RedoAddress(UINT64_MAX)) {
      continue;
    }
    Status removed = files.fs.Remove(JoinPath(files.directory, name));
    if (!removed.ok() && removed.sqlstate() != kErrFileMissing) {  // every member tries
      return removed;
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::fusion
