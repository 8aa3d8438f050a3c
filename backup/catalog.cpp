#include "backup/catalog.h"

#include <algorithm>
#include <set>

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

bool IsAbandoned(const History& history, const BackupSet& backup) {
  return backup.timeline != history.timeline && !history.Contains({backup.timeline, backup.stop});
}

}  // namespace

std::string TimelineMark::FileName() const {
  return failover::IdText(highest) + "." + failover::IdText(followed) + ".timeline";
}

std::optional<TimelineMark> Catalog::MarkFor(Timeline own) const {
  // An ancestor is what a node has just left, or not left yet.
  const bool known = own == history.timeline || history.EndOf(own);
  return known || own > highest_timeline ? std::nullopt
                                         : std::optional(TimelineMark{highest_timeline, own});
}

Status Catalog::CheckContinuedBy(const History& server) const {
  if (!history.end || (server.Contains({history.timeline, history.end}) &&
                       (history.ancestors.empty() || server.Compatible(history)))) {
    return Status::Ok();
  }
  return Status::Error("55000", "the stanza has WAL that this cluster has not written")
      .WithDetail("It ends at " + failover::ToString(history.end) + " on timeline " +
                  failover::IdText(history.timeline) + ".")
      .WithHint("A restored copy needs a stanza of its own: call system.configure_backup().");
}

void Catalog::TraceWal() {
  std::set<Lsn> present;
  bool history_is_missing = false;  // then the archive goes on where no recovery can follow
  for (const auto& [name, path] : wal_files) {
    const archive::WalFile file = archive::ParseWalFile(name, segment_size);
    if (file.kind == archive::WalFile::Kind::kSegment &&
        name == archive::SegmentFileName(history, file.start, segment_size)) {
      present.insert(file.start);
    }
    history_is_missing = history_is_missing || file.timeline > history.timeline;
  }
  history.end = present.empty() ? Lsn() : *present.rbegin() + segment_size;
  std::erase_if(present, [this](Lsn segment) {
    return damaged.contains(archive::SegmentFileName(history, segment, segment_size));
  });
  for (BackupSet& backup : backups) {
    if (damaged.contains(backup.parent)) {
      damaged.insert(backup.label);
    }
    Lsn end = archive::SegmentStart(backup.start, segment_size);
    while (present.contains(end)) {
      end = end + segment_size;
    }
    const bool usable = !damaged.contains(backup.label) && !IsAbandoned(history, backup);
    backup.wal_end = usable && end >= backup.stop ? end : Lsn();
    backup.wal_open = backup.restorable() && end == history.end && !history_is_missing;
  }
}

void Catalog::Discard(const BackupSet& backup) {
  // pgBackRest's labels begin with that of their full backup.
  const std::string chain = backup.label.substr(0, backup.label.find('_')) + "_";
  for (const BackupSet& one : backups) {
    if (one.label == backup.label || one.label.starts_with(chain)) {
      damaged.insert(one.label);
    }
  }
  TraceWal();
}

const BackupSet* Catalog::Find(const std::string& label) const {
  const auto found = std::ranges::find(backups, label, &BackupSet::label);
  return found == backups.end() ? nullptr : &*found;
}

const BackupSet* Catalog::FindByJob(const std::string& token) const {
  const auto found = std::ranges::find(backups.rbegin(), backups.rend(), token, &BackupSet::job);
  return found == backups.rend() || token.empty() ? nullptr : &*found;
}

std::vector<std::string> Catalog::Segments(Lsn from, Lsn end) const {
  std::vector<std::string> names;
  for (Lsn at = archive::SegmentStart(from, segment_size); at < end; at = at + segment_size) {
    names.push_back(archive::SegmentFileName(history, at, segment_size));
  }
  return names;
}

void BackupSet::EndAtFusionGap(Lsn since) {
  if (start < since) {
    wal_end = stop <= since ? std::min(wal_end, since) : Lsn();
    wal_open = false;
  }
}

void FollowArchive(const archive::Progress& progress, BackupSet& backup) {
  const History& history = progress.history;
  // The record lists only the newest ancestors.
  const bool listed = history.ancestors.size() < archive::Progress::kMaxAncestors ||
                      backup.timeline >= history.ancestors.front().timeline;
  if (backup.timeline != history.timeline && listed && IsAbandoned(history, backup)) {
    backup.wal_end = Lsn();
    backup.wal_open = false;
  }
  if (!backup.wal_open) {
    return;
  }
  for (const archive::Gap& gap : progress.gaps) {
    if (gap.end > backup.wal_end) {
      backup.wal_end = std::max(backup.wal_end, gap.start);
      backup.wal_open = false;
      return;
    }
  }
  backup.wal_end = std::max(backup.stop, progress.position());
}

std::vector<RecoveryWindow> RecoveryWindows(const std::vector<BackupSet>& backups) {
  std::vector<RecoveryWindow> windows;
  for (const BackupSet& backup : backups) {
    if (!backup.restorable()) {
      continue;
    }
    if (windows.empty() ||
        (!windows.back().last->wal_open && windows.back().last->wal_end < backup.stop)) {
      windows.push_back({&backup, &backup});
    }
    windows.back().last = &backup;
  }
  return windows;
}

std::string DescriptionFileName(uint64_t serial, Lsn since) {
  return std::to_string(serial) + "." + std::to_string(since.value()) + ".cluster";
}

const char* NameOf(BackupKind kind) {
  return kind == BackupKind::kFull           ? "full"
         : kind == BackupKind::kDifferential ? "differential"
                                             : "incremental";
}

}  // namespace pgquorum::backup
