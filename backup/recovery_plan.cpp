#include "backup/recovery_plan.h"

#include <algorithm>
#include <optional>

#include "base/text.h"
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

bool EndsTransaction(const WalEvent& event) {
  return event.kind == WalEvent::Kind::kCommit || event.kind == WalEvent::Kind::kAbort;
}

class Planner {
 public:
  Planner(const Catalog& catalog, const WalReader& read) : catalog_(catalog), read_(read) {}

  Result<RecoveryPlan> Latest() const {
    const BackupSet* backup = Newest([](const BackupSet&) { return true; });
    if (!backup->wal_open) {
      return Unreachable("The archive has a gap at " + ToString(backup->wal_end) +
                         ", and no backup after it. The last target before it is lsn:" +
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
    const Found last =
        FindLast(backup->start, backup->wal_end, [](const WalEvent&) { return true; });
    if (!last.ok() || !last.value()) {
      return last.ok() ? Unreachable("The backup's WAL cannot be read.") : last.status();
    }
    const bool through_last = last.value()->lsn < lsn;
    return Plan(*backup, "recovery_target_lsn", ToString(through_last ? last.value()->lsn : lsn),
                through_last, "LSN " + ToString(lsn));
  }

  // Only a later commit shows that the archive has all commits up to a time.
  Result<RecoveryPlan> ToTime(const Target& target) const {
    const BackupSet* backup =
        Newest([&](const BackupSet& one) { return one.finished_us + kSecondUs <= target.time_us; });
    if (backup == nullptr) {
      return Unreachable("No backup ends a second or more before it.");
    }
    const Found last = FindLast(backup->start, backup->wal_end,
                                [](const WalEvent& event) { return !event.time.empty(); });
    if (!last.ok()) {
      return last.status();
    }
    if (!last.value() || last.value()->time <= target.text) {
      return Unreachable(EndOfWal(*backup) + " It has no transaction that ends after the target" +
                         (last.value() ? "; the last ends at " + last.value()->time + " UTC" : "") +
                         ". All of it is recovered with lsn:" + ToString(backup->wal_end) + ".");
    }
    if (HasFusion(*backup)) {
      return ToCut(
          *backup, [&](const BackupSet& one) { return one.started_us > target.time_us; },
          [&](const WalEvent& cut) { return cut.time <= target.text; });
    }
    return Plan(*backup, "recovery_target_time", target.text + "+00", true, target.text + " UTC");
  }

  // The scan only chooses the backup. PostgreSQL finds the record itself, or fails.
  Result<RecoveryPlan> ToRecord(const Matches& matches, const std::string& setting,
                                const std::string& value, bool inclusive,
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
        return Plan(backup, setting, value, inclusive,
                    (inclusive ? "" : "just before ") + what + " at " + ToString(event->lsn));
      }
    }
    return Unreachable("The archived WAL after the oldest backup does not contain " + what + ".");
  }

  Result<RecoveryPlan> ToEndOf(const std::string& label) const {
    const BackupSet* backup = catalog_.Find(label);
    if (backup == nullptr || !backup->restorable()) {
      return Unreachable(backup == nullptr ? "There is no such backup."
                                           : "The archive lacks the WAL of that backup.");
    }
    if (HasFusion(*backup)) {
      return ToCutBefore(*backup, backup->stop);
    }
    return Plan(*backup, "recovery_target", "immediate", true, "the end of the backup");
  }

 private:
  bool HasFusion(const BackupSet& backup) const {
    return catalog_.with_fusion.contains(backup.label);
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
        Plan(backup, "recovery_target_lsn", ToString(last->cut), false,
             "the consistent cut at LSN " + ToString(last->cut) + ", " + last->time + " UTC");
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

  static std::string EndOfWal(const BackupSet& backup) {
    return (backup.wal_open ? "The archive ends at " : "The archive has a gap at ") +
           ToString(backup.wal_end) + ".";
  }

  RecoveryPlan Plan(const BackupSet& backup, const std::string& setting, const std::string& value,
                    bool inclusive, const std::string& description) const {
    const Timeline timeline = catalog_.history.timeline;
    RecoveryPlan plan = {backup,
                         catalog_.Segments(backup.start, backup.wal_end),
                         {{setting, value},
                          {"recovery_target_inclusive", inclusive ? "on" : "off"},
                          {"recovery_target_timeline",
                           timeline == backup.timeline ? "current" : failover::IdText(timeline)}},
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

Status ScanBackwards(const Catalog& catalog, const WalReader& read, Lsn from, Lsn end,
                     const std::function<bool(const WalEvent&)>& visit) {
  const uint64_t size = catalog.segment_size;
  const Lsn first = archive::SegmentStart(from, size);
  // Most searches end in the last two segments.
  for (Lsn until = end; until > first;) {
    const Lsn begin = until - std::min(until - first, (until == end ? 2 : kSegmentsInScan) * size);
    // One segment more, for the record that reaches into it.
    Result<std::vector<WalEvent>> events = read(begin, std::min(end, until + size));
    if (!events.ok()) {
      return events.status();
    }
    // The name of a prepared transaction can imitate a line, but not hide a later record.
    std::ranges::stable_sort(events.value(), std::greater(), &WalEvent::lsn);
    for (const WalEvent& event : events.value()) {
      if (event.lsn < until && event.lsn >= std::max(from, begin) && !visit(event)) {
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
    return Unreachable(catalog.backups.empty() ? "The repository has no backup."
                                               : "The archive lacks the WAL of every backup.");
  }
  Catalog offered = catalog;
  std::erase_if(offered.backups, [&](const BackupSet& one) {
    return !target.base.empty() && (one.label != target.base || !one.restorable());
  });
  if (offered.backups.empty()) {
    return Unreachable("The repository has no restorable backup \"" + target.base + "\".");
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
          [&](const WalEvent& event) { return EndsTransaction(event) && event.xid == target.xid; },
          "recovery_target_xid", xid, target.kind == Target::Kind::kXid,
          "the end of transaction " + xid);
    case Target::Kind::kName:
      return planner.ToRecord([&](const WalEvent& event) { return event.name == target.text; },
                              "recovery_target_name", target.text, true,
                              "restore point \"" + target.text + "\"");
    case Target::Kind::kBackup:
      break;
  }
  return planner.ToEndOf(target.text);
}

}  // namespace pgquorum::backup
