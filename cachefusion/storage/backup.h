// A copy of a storage while everybody uses it, as it is at one moment (Cut).
//
//   Begin(), Step() until it returns false, Cut(), Step() until it returns false, Finish()
//
// Pages are copied from their files as they are, each at a moment of its own, and the redo from the
// checkpoint before the first of them up to the cut: a recovery of the copy makes all of them what
// they were at the cut. What the copy must not have:
//   - torn pages: each is verified; one that does not verify is read again while nobody writes
//   - pages of a segment that was removed meanwhile: its files go from the copy, and if it was made
//     again, all that happened to it since is in the redo
// The copy has an identity of its own, so neither of the two storages can take the other's place.
// Until the registry is there, the last of its files, the directory is no storage.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/storage/redo_log.h"
#include "cachefusion/storage/segment_copy.h"
#include "cachefusion/storage/storage.h"

namespace pgquorum::fusion {

// Of a standalone server's storage, or of a cluster's (service/cluster_backup.h).
class OnlineBackup {
 public:
  virtual ~OnlineBackup() = default;

  // `storage_id`: of the copy. False, here and in Cut(): not now, try again.
  virtual Result<bool> Begin(uint64_t storage_id) = 0;
  // A few MiB. False: there is nothing more to do before the next call of another kind.
  virtual Result<bool> Step() = 0;
  // `note()` runs at the moment that the copy will show: while it runs, no transaction commits and
  // none is prepared (tx/transactions.h).
  virtual Result<bool> Cut(const std::function<void()>& note) = 0;
  // Durable when it returns. `identity` has the storage_id that Begin() got.
  virtual Status Finish(const StorageIdentity& identity) = 0;
  // The storage need not keep its redo for this any longer. Finish() and the end do it.
  virtual void Release() = 0;
};

class StorageBackup final : public OnlineBackup {
 public:
  // `from`: the directory of `storage`; `to`: an empty one. All references outlive this.
  StorageBackup(FileSystem& fs, Storage& storage, std::string from, std::string to,
                InstanceId instance, std::size_t redo_file_bytes, BackupCounters& counters);
  ~StorageBackup() override { Release(); }
  StorageBackup(const StorageBackup&) = delete;
  StorageBackup& operator=(const StorageBackup&) = delete;

  // kErrInUse while another backup of the storage is made.
  Result<bool> Begin(uint64_t storage_id) override;
  Result<bool> Step() override;
  Result<bool> Cut(const std::function<void()>& note) override;
  Status Finish(const StorageIdentity& identity) override;
  void Release() override;

 private:
  uint64_t payload() const { return redo_file_bytes_ - kRedoFileHeaderBytes; }
  Status CopyRedo(uint64_t to);
  Status OpenRedo(uint64_t number);
  Status CloseRedo();
  Result<bool> ReadRedoBack();

  FileSystem& fs_;
  Storage& storage_;
  std::string from_;
  std::string to_;
  InstanceId instance_;
  std::size_t redo_file_bytes_;
  BackupCounters& counters_;

  bool holds_redo_ = false;
  uint64_t storage_id_ = 0;
  ControlState begin_;
  SegmentCopy pages_;
  std::vector<char> buffer_;

  uint64_t redo_copied_ = 0;
  std::unique_ptr<File> redo_source_;
  std::unique_ptr<File> redo_target_;
  uint64_t end_ = 0;  // 0: before the cut
  std::unique_ptr<RedoReader> reader_;
  std::set<uint64_t> removed_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
