#include "extension/boot/abandoned_wal.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "backup/archive/wal_file.h"
#include "backup/text.h"
#include "backup/wal_events.h"
#include "base/storage/checked_file.h"
#include "base/storage/files.h"
#include "base/utc_time.h"
#include "extension/boot/clone_spaces.h"
#include "extension/boot/data_layout.h"

#include "base/pure.h"

namespace pgquorum::boot {
namespace {

namespace fs = std::filesystem;
using failover::Lsn;

constexpr std::size_t kMaxListedCommits = 1'000'000;
constexpr std::size_t kKeptRewinds = 3;
constexpr char kCommitsFile[] = "commits";
constexpr std::size_t kMaxListBytes = std::size_t{128} << 20;
constexpr char kRoutineFile[] = "routine";
constexpr uint64_t kMaxKeptBytes = uint64_t{1} << 30;

using Segments = std::map<fs::path, archive::WalFile>;

// By position: a segment in which a timeline begins repeats records of the one before.
std::map<Lsn, std::string> FindCommits(const RepairPaths& paths, const Segments& segments,
                                       Lsn fork) {
  std::map<Lsn, std::string> commits;
  const auto collect = [&](const backup::WalRecord& record) {
    const backup::WalEvent event = backup::EventDecoder().Decode(record);
    if (event.kind == backup::WalEvent::Kind::kCommit && event.lsn >= fork &&
        commits.size() < kMaxListedCommits) {
      commits[event.lsn] = std::to_string(event.xid) + " " + failover::ToString(event.lsn) + " " +
                           UtcTime(event.time_us).Text() + "+00\n";
    }
    return Status::Ok();
  };
  std::map<failover::Timeline, backup::RecordReader> readers;
  std::set<failover::Timeline> ended;  // an error is where its WAL ends
  for (const auto& [path, file] : segments) {
    if (ended.contains(file.timeline)) {
      continue;
    }
    backup::RecordReader& reader = readers.try_emplace(file.timeline, collect).first->second;
    const Result<std::string> segment = identity::ReadFile(path, paths.wal_segment_size);
    if (!segment.ok() || !reader.Read(segment.value(), file.start).ok()) {
      ended.insert(file.timeline);
    }
  }
  return commits;
}

// Of one kind, so that routine rewinds do not evict the only copy of acknowledged commits.
Status RemoveOldRewinds(const fs::path& root, bool routine) {
  const Result<std::vector<std::string>> names = ListDirectory(root);
  std::set<uint64_t> epochs;
  for (const std::string& name : names.ok() ? names.value() : std::vector<std::string>()) {
    const std::optional<uint64_t> epoch = backup::ParseUnsigned(name);
    if (epoch && identity::FileExists(root / name / kRoutineFile) == routine) {
      epochs.insert(*epoch);
    }
  }
  std::error_code error;
  for (; epochs.size() > kKeptRewinds && !error; epochs.erase(epochs.begin())) {
    fs::remove_all(root / std::to_string(*epochs.begin()), error);
  }
  return error ? FileFailed("remove", root, error) : names.status();
}

// The Raft log is on the same file system, so half of its free space stays free.
Status CopySegments(const Segments& segments, uint64_t segment_size, const fs::path& directory) {
  std::error_code error;
  const uint64_t room =
      std::min<uint64_t>(kMaxKeptBytes, fs::space(directory, error).available / 2);
  if (segments.size() * segment_size > room) {
    return Status::Error("53100", "it exceeds 1 GB, or half of the state directory's free space");
  }
  for (const auto& [path, file] : segments) {
    const Result<std::string> segment = identity::ReadFile(path, segment_size);
    Status copied = segment.ok()
                        ? identity::WriteFileDurably(directory / path.filename(), segment.value())
                        : segment.status();
    if (!copied.ok()) {
      return copied;
    }
  }
  return Status::Ok();
}

}  // namespace

Status KeepAbandonedWal(const RepairPaths& paths, const identity::Intent& intent, uint64_t fork,
                        const OnLine& log) {
  const fs::path root = fs::path(paths.state_directory) / "abandoned";
  const fs::path directory = root / std::to_string(intent.epoch_number);
  const fs::path wal = fs::path(paths.data_directory) / kWalDirectory;
  const Result<std::vector<std::string>> names = ListDirectory(wal);
  if (!names.ok() || identity::FileExists(directory / kCommitsFile)) {
    return names.status();
  }
  Segments segments;
  for (const std::string& name : names.value()) {
    const archive::WalFile file = archive::ParseWalFile(name, paths.wal_segment_size);
    if (file.kind == archive::WalFile::Kind::kSegment &&
        file.start.value() + paths.wal_segment_size > fork) {
      segments[wal / name] = file;
    }
  }
  const std::map<Lsn, std::string> commits = FindCommits(paths, segments, Lsn(fork));
  if (commits.empty()) {
    return Status::Ok();
  }
  if (log != nullptr) {
    log(("the rewind discards " + std::to_string(commits.size()) +
         " commits; keeping their WAL in \"" + directory.string() + "\"")
            .c_str());
  }
  std::string list;
  for (const auto& [lsn, line] : commits) {
    list += line;
  }
  // The last record may end in the next segment.
  const Lsn end = commits.rbegin()->first + paths.wal_segment_size;
  std::erase_if(segments, [end](const auto& segment) { return segment.second.start > end; });
  Status status = identity::MakeDirectory(root);
  status = status.ok() ? identity::MakeDirectory(directory) : status;
  const bool routine = !intent.keep_wal;
  status =
      status.ok() && routine ? identity::WriteFileDurably(directory / kRoutineFile, "") : status;
  status = status.ok()
               ? identity::WriteFileDurably(directory / kCommitsFile, identity::WithChecksum(list))
               : status;
  status = status.ok() ? RemoveOldRewinds(root, routine) : status;
  return status.ok() ? CopySegments(segments, paths.wal_segment_size, directory) : status;
}

Result<std::string> ReadAbandonedCommits(const std::string& directory) {
  Result<std::string> list =
      identity::ReadCheckedFile(directory + "/" + kCommitsFile, kMaxListBytes);
  if (list.ok()) {
    return list;
  }
  // The list is written before the segments, so without any it was never there.
  const Result<std::vector<std::string>> names = ListDirectory(directory);
  const auto is_segment = [](const std::string& name) { return name.starts_with('0'); };
  if (list.status().sqlstate() == "58P01" &&
      (!names.ok() || std::ranges::none_of(names.value(), is_segment))) {
    return std::string();
  }
  return Status(list.status())
      .WithHint("pg_waldump lists the commits from the WAL in \"" + directory +
                "\". Then move that directory out of the state directory.");
}

}  // namespace pgquorum::boot
