#include "cachefusion/storage/repair.h"

#include <algorithm>
#include <string_view>

#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/locations.h"
#include "cachefusion/storage/recovery.h"
#include "cachefusion/storage/storage.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

Status CheckTransactionTable(FileSystem& fs, const std::string& directory, InstanceId instance,
                             const ControlState& control) {
  const Result<uint32_t> stored = SegmentStore(fs, directory).Blocks(instance.value());
  const Result<uint32_t> truncated = stored.ok() ? ReadTruncation(fs, directory, instance) : stored;
  if (!truncated.ok() ||
      std::max(stored.value(), truncated.value()) >= control.known.transaction_blocks) {
    return truncated.status();
  }
  return DamagedFile(FileOf({instance.value(), stored.value()}), "is missing or cut short")
      .WithDetail("It says which transactions of instance " + std::to_string(instance.value()) +
                  " have committed.");
}

// Earlier releases leave a slot empty until they write it.
bool IsSoundSlot(std::string_view file, std::size_t offset) {
  if (file.size() < offset + kSectorBytes) {
    return false;
  }
  const std::string_view slot = file.substr(offset, kSectorBytes);
  return slot.find_first_not_of('\0') == std::string_view::npos || DecodeControl(slot).ok();
}

Status RepairControl(FileSystem& fs, const std::string& directory, InstanceId instance,
                     RepairedFiles& repaired) {
  const std::string name = ControlName(instance);
  const Result<std::string> bytes = ReadWhole(fs, JoinPath(directory, name), 2 * kControlSlotBytes);
  if (!bytes.ok()) {
    return bytes.status().sqlstate() == kErrFileMissing ? Status::Ok() : bytes.status();
  }
  if (IsSoundSlot(bytes.value(), 0) && IsSoundSlot(bytes.value(), kControlSlotBytes)) {
    return Status::Ok();
  }
  repaired.push_back(name);
  const Result<ControlState> control = ReadControl(fs, directory, instance);
  return control.ok() ? ReplaceControl(fs, directory, instance, control.value()) : control.status();
}

// Without the mark, backups copy a hole until the next freeze writes a new one.
Status RepairTruncation(FileSystem& fs, const std::string& directory, InstanceId instance,
                        RepairedFiles& repaired) {
  const std::string path = JoinPath(directory, TruncationName(instance));
  const Result<std::string> sector = ReadWhole(fs, path, kSectorBytes);
  const Status status = sector.ok() ? DecodeTruncation(sector.value()).status() : sector.status();
  if (status.sqlstate() != kErrDamaged) {
    return status.sqlstate() == kErrFileMissing ? Status::Ok() : status;
  }
  repaired.push_back(TruncationName(instance));
  return fs.Remove(path);
}

}  // namespace

Status CheckInstanceFiles(FileSystem& fs, const std::string& directory) {
  const Result<std::vector<std::string>> names = fs.List(directory);
  if (!names.ok()) {
    return names.status();
  }
  const auto exists = [&](const std::string& name) {
    return std::ranges::binary_search(names.value(), name);
  };
  for (uint8_t number = 1; number <= kMaxInstances; ++number) {
    const InstanceId instance(number);
    // An instance makes its control file before the others. Its transaction table alone proves
    // nothing: a standalone server's backup of a release before 0.4.0 has only that.
    if (!exists(ControlName(instance)) && !exists(DoubleWriteName(instance))) {
      continue;
    }
    const Result<ControlState> control = ReadControl(fs, directory, instance);
    if (control.status().sqlstate() == kErrFileMissing) {
      return DamagedFile(ControlName(instance), "is missing");
    }
    Status status = control.ok() ? CheckTransactionTable(fs, directory, instance, control.value())
                                 : control.status();
    if (!status.ok()) {
      return status;
    }
  }
  return Status::Ok();
}

Result<RepairedFiles> RepairInstanceFiles(FileSystem& fs, const std::string& directory,
                                          InstanceId instance) {
  RepairedFiles repaired;
  Status status = RepairControl(fs, directory, instance, repaired);
  if (status.ok()) {
    status = RepairTruncation(fs, directory, instance, repaired);
  }
  return status.ok() ? Result<RepairedFiles>(repaired) : status;
}

// A torn page whose image is lost fails its checksum, so nothing is hidden.
Result<RepairedFiles> RepairFilesOfLife(FileSystem& fs, const std::string& directory,
                                        InstanceId instance) {
  Result<RepairedFiles> repaired = RepairInstanceFiles(fs, directory, instance);
  const std::string name = DoubleWriteName(instance);
  if (!repaired.ok() ||
      fs.Open(JoinPath(directory, name), OpenMode::kRead).status().sqlstate() != kErrFileMissing) {
    return repaired;
  }
  repaired.value().push_back(name);
  const Status made = DoubleWrite::Create(fs, directory, instance);
  return made.ok() ? repaired : made;
}

Result<RepairedFiles> RepairRegistry(FileSystem& fs, const std::string& directory) {
  const Result<Locations> names = ReadLocations(fs, directory);
  const Result<std::string> bytes =
      names.ok() ? ReadWhole(fs, JoinPath(directory, names.value().registry), kMaxRegistryBytes)
                 : names.status();
  if (!bytes.ok()) {
    return bytes.status();
  }
  const std::string_view file = bytes.value();
  if (file.size() > kRegistryCopyOffset &&
      file.substr(0, kSectorBytes) == file.substr(kRegistryCopyOffset)) {
    return RepairedFiles();
  }
  const Result<StorageIdentity> identity = ReadIdentity(fs, directory);
  const Status written =
      identity.ok() ? WriteIdentity(fs, directory, identity.value()) : identity.status();
  if (!written.ok()) {
    return written;
  }
  // Earlier releases write one copy.
  return file.size() == kSectorBytes ? RepairedFiles() : RepairedFiles{names.value().registry};
}

}  // namespace pgquorum::fusion
