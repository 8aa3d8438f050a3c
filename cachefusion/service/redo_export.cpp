#include "cachefusion/service/redo_export.h"

#include <algorithm>
#include <set>
#include <span>

#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kChunkBytes = std::size_t{256} << 10;

struct ExportedThread {
  bool born = false;  // since the last cut
  bool ended = false;
  std::map<uint64_t, int> removals = {};  // how many, by segment
  std::set<uint64_t> changed = {};        // since the segment's last removal; only if `ended`

  void Note(const RedoRecord& record) {
    if (record.type == RedoType::kRemoveSegment) {
      ++removals[record.segment];
      changed.erase(record.segment);
    }
    for (const RedoPage& page : std::span(record.page.data(), ended ? record.pages : 0)) {
      changed.insert(page.id.segment);
    }
  }
};

// Up to `end`, or as far as the thread goes.
Status ExportThread(RedoReader& reader, Incarnation id, RedoAddress end, ExportedThread& thread,
                    const ChunkSink& sink) {
  for (bool more = true; more;) {
    const RedoAddress begin = reader.position();
    std::string records;
    while (more && records.size() < kChunkBytes) {
      const auto next =
          reader.position() < end ? reader.Next() : Result<const RedoRecord*>(nullptr);
      if (!next.ok()) {
        return next.status();
      }
      more = next.value() != nullptr;
      if (more) {
        thread.Note(*next.value());
        std::string bytes = EncodeRecord(*next.value());
        SealRecord(bytes, id, next.value()->address);
        records += bytes;
      }
    }
    if (Status sent = records.empty() ? Status::Ok() : sink({id, begin, records}); !sent.ok()) {
      return sent;
    }
  }
  return Status::Ok();
}

// Whether an ended thread is known to go on behind `end`. A torn record may reach into one more
// file.
Result<bool> GoesOn(const StorageFiles& files, const ClusterCut& cut, Incarnation thread,
                    RedoAddress end) {
  const Result<std::vector<std::string>> names = files.fs.List(files.directory);
  if (!names.ok()) {
    return names.status();
  }
  const uint64_t last =
      (end.value() + kMaxRedoRecordBytes) / (files.redo_file_bytes - kRedoFileHeaderBytes);
  const auto is_later = [&](const std::string& name) {
    const std::optional<RedoFileId> id = ParseRedoFileName(name);
    return id && id->incarnation == thread && id->number > last;
  };
  return std::ranges::any_of(names.value(), is_later) ||
         std::ranges::any_of(cut.controls, [&](const auto& control) {
           return control.second.incarnation == thread && control.second.checkpoint > end;
         });
}

// ThreadReplay takes it that an ended thread has seen all removals of a segment, or ended before
// the first. Segment numbers are used again, so anything else could mix two tables.
bool RemovalsAreOrdered(const ExportedThread& ended, const ExportedThread& other) {
  return std::ranges::all_of(other.removals, [&](const auto& removal) {
    const auto own = ended.removals.find(removal.first);
    return !ended.changed.contains(removal.first) ||
           (!ended.born &&
            (own == ended.removals.end() || (!other.born && own->second >= removal.second)));
  });
}

}  // namespace

Result<ThreadEnds> ExportRedo(const StorageFiles& files, uint64_t storage_id,
                              const RedoHold& shipped, const ClusterCut& cut,
                              const ChunkSink& sink) {
  ThreadEnds begins = shipped.ends;
  for (Incarnation id = shipped.last + 1; id <= cut.last; id = id + 1) {
    begins[id] = RedoAddress(kFirstRedoAddress);
  }
  ThreadEnds ended;
  std::vector<ExportedThread> threads;
  for (const auto& [id, begin] : begins) {
    ExportedThread& thread =
        threads.emplace_back(ExportedThread{id > shipped.last, !cut.ends.contains(id)});
    const RedoAddress end = thread.ended ? RedoAddress(UINT64_MAX) : cut.ends.at(id);
    RedoReader reader(files.fs, files.directory, storage_id, id, begin, files.redo_file_bytes);
    if (Status exported = ExportThread(reader, id, end, thread, sink); !exported.ok()) {
      return exported;
    }
    const Result<bool> lacks = thread.ended ? GoesOn(files, cut, id, reader.position())
                                            : Result<bool>(reader.position() != end);
    if (!lacks.ok() || lacks.value()) {
      return lacks.ok()
                 ? Status::Error(kErrDamaged, "redo of thread " + std::to_string(id.value()) +
                                                  " is missing or does not verify")
                 : lacks.status();
    }
    if (thread.ended) {
      ended[id] = reader.position();
    }
  }
  for (const ExportedThread& thread : threads) {
    if (!std::ranges::all_of(
            threads, [&](const auto& other) { return RemovalsAreOrdered(thread, other); })) {
      return Status::Error(kErrDamaged, "an instance ended between two removals of one segment");
    }
  }
  return ended;
}

}  // namespace pgquorum::fusion
