// The storage as one life sees it. After its kill, one write is torn and all else fails.
#pragma once

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "cachefusion/service/sim/scheduler.h"
#include "cachefusion/storage/format.h"

namespace pgquorum::fusion::instances_sim {

inline Status Killed() {
  return Status::Error("57P01", "killed");
}

class MortalFiles final : public FileSystem {
 public:
  MortalFiles(FileSystem& fs, Scheduler& scheduler, const std::atomic<bool>& killed)
      : fs_(fs), scheduler_(scheduler), killed_(killed) {}

  // So many writes find the disk full.
  void FailWrites(int count) { failing_writes_ = count; }

  Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    Result<std::unique_ptr<File>> file = killed_ ? Killed() : fs_.Open(path, mode);
    return file.ok() ? Result<std::unique_ptr<File>>(
                           std::make_unique<MortalFile>(*this, std::move(file).value()))
                     : file.status();
  }
  Status Rename(const std::string& from, const std::string& to) override {
    return killed_ ? Killed() : fs_.Rename(from, to);
  }
  Status Remove(const std::string& path) override { return killed_ ? Killed() : fs_.Remove(path); }
  Status SyncDirectory(const std::string& path) override {
    return killed_ ? Killed() : fs_.SyncDirectory(path);
  }
  Result<std::vector<std::string>> List(const std::string& path) override { return fs_.List(path); }
  Status MakeDirectory(const std::string& path) override { return fs_.MakeDirectory(path); }
  Result<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    return fs_.Lock(path);
  }
  Result<uint64_t> DirectoryNumber(const std::string& path) override {
    return fs_.DirectoryNumber(path);
  }

 private:
  static constexpr uint64_t kSyncUs = 40;

  struct MortalFile final : File {
    MortalFile(MortalFiles& its_files, std::unique_ptr<File> its_file)
        : files(its_files), file(std::move(its_file)) {}
    Result<std::size_t> Read(uint64_t offset, char* to, std::size_t size) override {
      files.scheduler_.Yield();
      return file->Read(offset, to, size);
    }
    Status Write(uint64_t offset, std::string_view data) override {
      files.scheduler_.Yield();
      if (!files.killed_ && files.failing_writes_ > 0) {
        --files.failing_writes_;
        return Status::Error(kErrDiskFull, "the disk is full");
      }
      if (!files.killed_) {
        return file->Write(offset, data);
      }
      if (!files.torn_.exchange(true)) {
        (void)file->Write(offset, data.substr(0, data.size() / kSectorBytes / 2 * kSectorBytes));
      }
      return Killed();
    }
    Status Sync() override {
      files.scheduler_.Pause(kSyncUs);
      return files.killed_ ? Killed() : file->Sync();
    }
    Result<uint64_t> Size() override { return file->Size(); }

    MortalFiles& files;
    std::unique_ptr<File> file;
  };

  FileSystem& fs_;
  Scheduler& scheduler_;
  const std::atomic<bool>& killed_;
  std::atomic<bool> torn_ = false;
  std::atomic<int> failing_writes_ = 0;
};

}  // namespace pgquorum::fusion::instances_sim
