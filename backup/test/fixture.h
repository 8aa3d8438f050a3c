#pragma once

#include <string>

#include "backup/catalog.h"

namespace pgquorum::backup {

inline constexpr uint64_t kSegment = uint64_t{16} << 20;

inline Lsn At(uint64_t segment, uint64_t offset = 0) {
  return Lsn(segment * kSegment + offset);
}

inline std::string SegmentName(uint32_t timeline, uint64_t segment) {
  return archive::SegmentFileName({{}, Timeline(timeline), Lsn()}, At(segment), kSegment);
}

// It begins and ends in one segment, at that number of seconds times 100.
inline BackupSet BackupIn(uint64_t segment, uint32_t timeline = 2) {
  BackupSet backup;
  backup.label = "b" + std::to_string(segment);
  backup.timeline = Timeline(timeline);
  backup.start = At(segment, 40);
  backup.stop = At(segment, 200);
  backup.started_us = backup.finished_us = static_cast<int64_t>(segment) * 100'000'000;
  return backup;
}

inline Catalog CatalogOf(const std::vector<BackupSet>& backups,
                         const std::vector<uint64_t>& segments) {
  Catalog catalog = {kSegment, {{}, Timeline(2), Lsn()}, {}, backups, false, {}};
  for (const uint64_t segment : segments) {
    catalog.wal_files.emplace(SegmentName(2, segment), "");
  }
  catalog.TraceWal();
  return catalog;
}

}  // namespace pgquorum::backup
