#include "backup/recovery_plan.h"

#include <algorithm>
#include <optional>

#include "base/text.h"
#include "base/utc_time.h"
#include "backup/retention.h"
#include "backup/text.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

using failover::ToString;
using Matches = std::function<bool(const WalEvent&)>;
using Found = Result<std::optional<WalEvent>>;

constexpr uint64_t kSegmentsInScan = 4;

Status Unreachable(std::string detail) {
  return Status::Error("22023", "the recovery target cannot be reached")
      .WithDetail(std::move(detail))
      .WithHint("pgquorum backup windows shows what can be recovered.");
}

std::string InUtc(int64_t unix_us) {
  return UtcTime(unix_us).Text() + " UTC";
}

std::string DescribeDamage(const Catalog& catalog) {
  std::string text;
  for (const std::string& name : catalog.damaged) {
    text += (text.empty() ? " These are damaged or missing: " : ", ") + name;
  }
  return text.empty() ? text : text + ".";
}

class Planner {
 public:
  Planner(const Catalog& catalog, const WalReader& read) : catalog_(catalog), read_(read) {}

  Result<RecoveryPlan> Latest() const {
    const BackupSet* backup = Newest([](const BackupSet&) { return true; });
    if (!backup->wal_open) {
      return Unreachable(EndOfWal(*backup) +
                         " No backup follows. The last target before it is lsn:" +
                         ToString(backup->wal_end) + ".");
    }
    return ToLsn(backup->wal_end);
  }

  Result<RecoveryPlan> ToLsn(Lsn lsn) const {
    const BackupSet* backup = Newest([lsn](const BackupSet& one) { return one.stop <= lsn; });
    if (backup == nullptr || lsn > backup->wal_end) {
      return Unreachable(backup == nullptr ? "No backup ends before it." : EndOfWal(*backup));
    }
    if (HasFusion(*backup)) {
      return ToCutBefore(*backup, lsn);
    }
    // Recovery stops at a record, and there may be none at or after the target.
    Lsn next;
    const Status status =
        ScanForwards(catalog_, read_, lsn, backup->wal_end, [&](const WalEvent& event) {
          next = event.lsn;
          return false;
        });
    if (!status.ok()) {
      return status;
    }
    const std::string what = "LSN " + ToString(lsn);
    return next ? Plan(*backup, StopPoint::Before(lsn, next), what)
                : ToLastRecord(*backup, backup->wal_end, what);
  }

  // Only a later commit shows that the archive has all commits up to a time. Recovery does not go
  // on until that one: DROP DATABASE removes the files before it commits.
  Result<RecoveryPlan> ToTime(const Target& target) const {
    const BackupSet* backup =
        Newest([&](const BackupSet& one) { return one.finished_us + kSecondUs <= target.time_us; });
    if (backup == nullptr) {
      return Unreachable("No backup ends a second or more before it.");
    }
    WalEvent last;
    bool complete = false;
    int64_t next_us = INT64_MAX;
    const Status status =
        ScanForwards(catalog_, read_, backup->stop, backup->wal_end, [&](const WalEvent& event) {
          if (event.time_us > target.time_us) {
            next_us = std::min(next_us, event.time_us);
            complete = event.ends_transaction() || event.cut;
          } else if (event.time_us != 0) {
            last = event;
          }
          return !complete;
        });
    if (!status.ok()) {
      return status;
    }
    if (!complete) {
      return Unreachable(EndOfWal(*backup) + " It has no transaction that ends after the target" +
                         (last.lsn ? "; the last ends at " + InUtc(last.time_us) : "") +
                         ". All of it is recovered with lsn:" + ToString(backup->wal_end) + ".");
    }
    if (HasFusion(*backup)) {
      return ToCut(
          *backup, [&](const BackupSet& one) { return one.started_us > target.time_us; },
          [&](const WalEvent& cut) { return cut.time_us <= target.time_us; });
    }
    const std::string what = InUtc(target.time_us);
    Result<RecoveryPlan> plan = last.lsn ? Plan(*backup, StopPoint::After(last.lsn), what)
                                         : ToLastRecord(*backup, backup->stop, what);
    if (plan.ok()) {
      plan.value().unchanged_until_us = next_us;
    }
    return plan;
  }

  // The newest that matches.
  Result<RecoveryPlan> ToRecord(const Matches& matches, bool inclusive,
                                const std::string& what) const {
    const std::vector<RecoveryWindow> windows = RecoveryWindows(catalog_.backups);
    for (auto window = windows.rbegin(); window != windows.rend(); ++window) {
      const Found found = FindLast(window->first->stop, window->last->wal_end, matches);
      if (!found.ok()) {
        return found.status();
      }
      if (const std::optional<WalEvent>& event = found.value()) {
        const BackupSet& backup =
            *Newest([&](const BackupSet& one) { return one.stop <= event->lsn; });
        if (HasFusion(backup)) {
          return ToCutBefore(backup, event->lsn);
        }
        const std::string where = what + " at " + ToString(event->lsn);
        return inclusive ? Plan(backup, StopPoint::After(event->lsn), where)
                         : ToEventBefore(backup, event->lsn, "just before " + where);
      }
    }
    return Unreachable("The archived WAL after the oldest backup does not contain " + what + "." +
                       DescribeDamage(catalog_));
  }

  Result<RecoveryPlan> ToEndOf(const std::string& label) const {
    const BackupSet* backup = catalog_.Find(label);
    if (backup == nullptr || !backup->restorable()) {
      return Unreachable(backup == nullptr
                             ? "There is no such backup."
                             : "The repository lacks the files or the WAL of that backup." +
                                   DescribeDamage(catalog_));
    }
    if (HasFusion(*backup)) {
      return ToCutBefore(*backup, backup->stop);
    }
    return ToLastRecord(*backup, backup->stop, "the end of the backup");
  }

 private:
  bool HasFusion(const BackupSet& backup) const {
    return catalog_.with_fusion.contains(backup.label);
  }

  Lsn EndOfSegment(Lsn end) const {
    return archive::SegmentStart(end - 1, catalog_.segment_size) + catalog_.segment_size;
  }

  // A record or the WAL ends at `end`.
  Result<RecoveryPlan> ToLastRecord(const BackupSet& backup, Lsn end,
                                    const std::string& what) const {
    const Found found = FindLast(backup.start, EndOfSegment(end),
                                 [end](const WalEvent& event) { return event.lsn < end; });
    const std::optional<WalEvent> last = found.ok() ? found.value() : std::nullopt;
    if (!last) {
      return found.ok() ? Unreachable("The backup's WAL cannot be read.") : found.status();
    }
    return Plan(backup, StopPoint::After(last->lsn), what);
  }

  // As for a time, the same commits with the least of what is not committed.
  Result<RecoveryPlan> ToEventBefore(const BackupSet& backup, Lsn record,
                                     const std::string& what) const {
    const Found found = FindLast(
        backup.stop, EndOfSegment(record),
        [record](const WalEvent& event) { return event.lsn < record && event.time_us != 0; });
    if (!found.ok()) {
      return found.status();
    }
    const std::optional<WalEvent>& last = found.value();
    return last ? Plan(backup, StopPoint::After(last->lsn), what)
                : ToLastRecord(backup, backup.stop, what);
  }

  // The last cut that `fits`. Its record lies before the end of any backup that `is_later`.
  Result<RecoveryPlan> ToCut(const BackupSet& backup,
                             const std::function<bool(const BackupSet&)>& is_later,
                             const Matches& fits) const {
    const uint64_t size = catalog_.segment_size;
    Lsn end = backup.wal_end;
    for (const BackupSet& one : catalog_.backups) {
      end = one.restorable() && is_later(one)
                ? std::min(end, archive::SegmentStart(one.stop, size) + size)
                : end;
    }
    const Found found = FindLast(backup.start, end,
                                 [&](const WalEvent& event) { return event.cut && fits(event); });
    const std::optional<WalEvent> last = found.ok() ? found.value() : std::nullopt;
    if (!last) {
      return found.ok() ? Unreachable("The WAL has no cut of the fusion tables before it.")
                        : found.status();
    }
    if (last->chain > backup.start) {
      return Unreachable(
          "The redo of fusion tables has a gap, and no backup after it. The last target before it "
          "is lsn:" +
          ToString(last->chain - 1) + ".");
    }
    RecoveryPlan plan =
        Plan(backup, StopPoint::Before(last->cut, last->lsn),
             "the consistent cut at LSN " + ToString(last->cut) + ", " + InUtc(last->time_us));
    plan.fusion_cut = last->cut;
    return plan;
  }

  Result<RecoveryPlan> ToCutBefore(const BackupSet& backup, Lsn lsn) const {
    return ToCut(
        backup, [lsn](const BackupSet& one) { return one.start > lsn; },
        [lsn](const WalEvent& event) { return event.cut <= lsn; });
  }

  const BackupSet* Newest(const std::function<bool(const BackupSet&)>& fits) const {
    const auto found =
        std::find_if(catalog_.backups.rbegin(), catalog_.backups.rend(),
                     [&](const BackupSet& backup) { return backup.restorable() && fits(backup); });
    return found == catalog_.backups.rend() ? nullptr : &*found;
  }

  Found FindLast(Lsn from, Lsn end, const Matches& matches) const {
    std::optional<WalEvent> last;
    const Status status = ScanBackwards(catalog_, read_, from, end, [&](const WalEvent& event) {
      last = matches(event) ? std::optional(event) : std::nullopt;
      return !last;
    });
    return status.ok() ? Found(last) : status;
  }

  std::string EndOfWal(const BackupSet& backup) const {
    return (backup.wal_open ? "The archive ends at " : "The archive has a gap at ") +
           ToString(backup.wal_end) + "." + DescribeDamage(catalog_);
  }

  RecoveryPlan Plan(const BackupSet& backup, const StopPoint& stop,
                    const std::string& description) const {
    const Timeline timeline = catalog_.history.timeline;
    RecoveryPlan plan = {backup, catalog_.Segments(backup.start, backup.wal_end), stop, timeline,
                         description};
    if (const std::string file = archive::HistoryFileName(timeline);
        catalog_.wal_files.contains(file)) {
      plan.wal_files.push_back(file);
    }
    return plan;
  }

  const Catalog& catalog_;
  const WalReader& read_;
};

}  // namespace

Result<Target> ParseTarget(std::string_view text) {
  using Kind = Target::Kind;
  const std::size_t colon = std::min(text.find(':'), text.size());
  const std::string word = AsciiLower(text.substr(0, colon));
  Target target;
  target.text = text.substr(std::min(colon + 1, text.size()));
  bool valid = !target.text.empty() && !HasControlCharacter(target.text);
  if (word == "lsn" || word == "scn") {
    target.kind = Kind::kLsn;
    target.lsn = ParseLsn(target.text).value_or(Lsn());
    valid = static_cast<bool>(target.lsn);
  } else if (word == "xid" || word == "before-xid") {
    target.kind = word == "xid" ? Kind::kXid : Kind::kBeforeXid;
    target.xid = static_cast<uint32_t>(ParseUnsigned(target.text).value_or(0));  // without epoch
    valid = target.xid != 0;
  } else if (word == "name" || word == "backup") {
    target.kind = word == "name" ? Kind::kName : Kind::kBackup;
    valid = IsRestorePointName(target.text);
  } else if (word == "time") {
    target.kind = Kind::kTime;
  } else {
    valid = word == "latest" && colon == text.size();
  }
  if (!valid) {
    return Status::Error("22023", "invalid recovery target \"" + PrintableAscii(text) + "\"")
        .WithHint(
            "A target is latest, time:TIME, lsn:LSN, xid:XID, before-xid:XID, name:RESTORE_POINT "
            "or backup:LABEL.");
  }
  return target;
}

std::map<std::string, std::string> RecoveryPlan::Settings() const {
  return {{"recovery_target_lsn", ToString(stop.lsn)},
          {"recovery_target_inclusive", stop.inclusive ? "on" : "off"},
          {"recovery_target_timeline",
           timeline == backup.timeline ? "current" : failover::IdText(timeline)}};
}

Status RecoveryPlan::CheckStop(std::string_view log) const {
  const std::string side = stop.inclusive ? "after" : "before";
  const std::string message = "recovery stopping " + side + " WAL location (LSN) \"";
  const std::size_t at = log.find(message);
  log.remove_prefix(at == std::string_view::npos ? log.size() : at + message.size());
  const Lsn reached = ParseLsn(log.substr(0, log.find('"'))).value_or(Lsn());
  if (reached >= stop.lsn && reached <= stop.limit) {
    return Status::Ok();
  }
  return Status::Error("XX000", "the recovery did not stop at its target")
      .WithDetail("It was to stop " + side + " " + ToString(stop.lsn) +
                  (reached ? ", and stopped at " + ToString(reached) : "") + ".");
}

Status ScanForwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                    const std::function<bool(const WalEvent&)>& visit) {
  const uint64_t size = catalog.segment_size;
  const Lsn first = archive::SegmentStart(from, size);
  for (Lsn begin = first; begin < end;) {
    const Lsn until = std::min(end, begin + (begin == first ? 1 : kSegmentsInScan) * size);
    const Result<std::vector<WalEvent>> events = read(begin, until, end);
    if (!events.ok()) {
      return events.status();
    }
    for (const WalEvent& event : events.value()) {
      if (event.lsn >= from && !visit(event)) {
        return Status::Ok();
      }
    }
    begin = until;
  }
  return Status::Ok();
}

Status ScanBackwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                     const std::function<bool(const WalEvent&)>& visit) {
  const uint64_t size = catalog.segment_size;
  const Lsn first = archive::SegmentStart(from, size);
  // Most searches end in the last segment.
  for (Lsn until = end; until > first;) {
    const Lsn begin = until - std::min(until - first, (until == end ? 1 : kSegmentsInScan) * size);
    const Result<std::vector<WalEvent>> events = read(begin, until, end);
    if (!events.ok()) {
      return events.status();
    }
    for (auto event = events.value().rbegin(); event != events.value().rend(); ++event) {
      if (event->lsn >= from && !visit(*event)) {
        return Status::Ok();
      }
    }
    until = begin;
  }
  return Status::Ok();
}

Result<RecoveryPlan> PlanRecovery(const Catalog& catalog, const Target& target,
                                  const WalReader& read) {
  if (std::ranges::none_of(catalog.backups, &BackupSet::restorable)) {
    return Unreachable(catalog.backups.empty()
                           ? "The repository has no backup."
                           : "The repository lacks the files or the WAL of every backup." +
                                 DescribeDamage(catalog));
  }
  Catalog offered = catalog;
  std::erase_if(offered.backups, [&](const BackupSet& one) {
    return !target.base.empty() && (one.label != target.base || !one.restorable());
  });
  if (offered.backups.empty()) {
    return Unreachable("The repository has no restorable backup \"" + target.base + "\"." +
                       DescribeDamage(catalog));
  }
  const Planner planner(offered, read);
  const std::string xid = std::to_string(target.xid);
  switch (target.kind) {
    case Target::Kind::kLatest:
      return planner.Latest();
    case Target::Kind::kTime:
      return planner.ToTime(target);
    case Target::Kind::kLsn:
      return planner.ToLsn(target.lsn);
    case Target::Kind::kXid:
    case Target::Kind::kBeforeXid:
      return planner.ToRecord(
          [&](const WalEvent& event) {
            return event.ends_transaction() && event.xid == target.xid;
          },
          target.kind == Target::Kind::kXid, "the end of transaction " + xid);
    case Target::Kind::kName:
      return planner.ToRecord([&](const WalEvent& event) { return event.name == target.text; },
                              true, "restore point \"" + target.text + "\"");
    case Target::Kind::kBackup:
      break;
  }
  return planner.ToEndOf(target.text);
}

}  // namespace pgquorum::backup
