#include "backup/pgbackrest_output.h"

#include <algorithm>
#include <bit>
#include <nlohmann/json.hpp>
#include <tuple>

#include "base/text.h"
#include "backup/retention.h"
#include "backup/text.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

using Json = nlohmann::json;

constexpr uint64_t kDefaultSegmentSize = 16 << 20;
constexpr uint64_t kStanzaOk = 0;
constexpr uint64_t kStanzaWithoutBackups = 2;

Status Unreadable(const std::string& what) {
  return Status::Error("XX001", "could not understand " + what);
}

// For a backup that pgquorum has not taken: `name` is the segment of `lsn`.
uint64_t InferSegmentSize(const std::string& name, Lsn lsn, uint64_t presumed) {
  const auto fits = [&](uint64_t size) {
    const archive::WalFile file = archive::ParseWalFile(name, size);
    return file.kind == archive::WalFile::Kind::kSegment &&
           file.start == archive::SegmentStart(lsn, size);
  };
  for (uint64_t size = 1 << 20; size <= 1 << 30 && !fits(presumed); size *= 2) {
    presumed = fits(size) ? size : presumed;
  }
  return presumed;
}

// Throws what nlohmann::json throws.
std::optional<BackupSet> ReadBackup(const Json& json, uint64_t& segment_size) {
  const Json notes = json.value("annotation", Json::object());
  const auto number_note = [&notes](const char* name) {
    return ParseUnsigned(notes.value(name, "")).value_or(0);
  };
  const auto microseconds = [&json](const char* which) {
    return json.at("timestamp").at(which).get<uint32_t>() * kSecondUs;
  };
  BackupSet backup;
  backup.label = json.at("label");
  backup.kind = json.at("type") == "full"   ? BackupKind::kFull
                : json.at("type") == "diff" ? BackupKind::kDifferential
                                            : BackupKind::kIncremental;
  backup.parent = json.at("prior").is_null() ? "" : json.at("prior");
  backup.job = notes.value(kJobNote, "");
  backup.started_us = microseconds("start");
  backup.finished_us = microseconds("stop");
  backup.verified_us = static_cast<int64_t>(number_note(kVerifiedNote));
  backup.database_bytes = json.at("info").at("size");
  backup.stored_bytes = json.at("info").at("repository").at("delta");
  backup.start = ParseLsn(json.at("lsn").at("start").get<std::string>()).value_or(Lsn());
  backup.stop = ParseLsn(json.at("lsn").at("stop").get<std::string>()).value_or(Lsn());
  const std::string first_segment = json.at("archive").at("start");
  const uint64_t size = number_note(kSegmentSizeNote);
  segment_size = std::has_single_bit(size) && size >= 1 << 20 && size <= 1 << 30
                     ? size
                     : InferSegmentSize(first_segment, backup.start, segment_size);
  backup.timeline = archive::ParseWalFile(first_segment, segment_size).timeline;
  return backup.timeline && backup.start && backup.stop >= backup.start ? std::optional(backup)
                                                                        : std::nullopt;
}

Result<Catalog> ReadStanza(const Json& stanza) {
  const Json& status = stanza.at("repo").at(0).at("status");
  if (status.at("code") != kStanzaOk && status.at("code") != kStanzaWithoutBackups) {
    const std::string message = status.at("message");
    std::string_view lines = message;
    std::string detail(TakeLine(lines));
    detail.append(" ").append(TakeLine(lines));
    return Status::Error("58030", "could not read the backup repository")
        .WithDetail(PrintableAscii(detail));
  }
  Catalog catalog;
  catalog.segment_size = kDefaultSegmentSize;
  Json server;  // the last is the present one
  for (const Json& one : stanza.at("db")) {
    server = one.at("id");
    catalog.archive_id =
        one.at("version").get<std::string>() + "-" + std::to_string(server.get<uint32_t>());
  }
  for (const Json& json : stanza.at("backup")) {
    if (json.at("database").at("id") != server) {
      continue;
    }
    // Taken offline, or by an old release. Its range of WAL is not known.
    if (!json.contains("lsn") || json.at("lsn").at("start").is_null()) {
      catalog.unlisted_backups += catalog.backups.empty() ? 0 : 1;
      continue;
    }
    const std::optional<BackupSet> backup = ReadBackup(json, catalog.segment_size);
    if (!backup) {
      return Unreadable("pgBackRest's description of a backup");
    }
    catalog.backups.push_back(*backup);
    if (json.value("annotation", Json::object()).contains(kFusionNote)) {
      catalog.with_fusion.insert(backup->label);
    }
    if (json.value("error", false)) {
      catalog.with_bad_pages.insert(backup->label);
    }
    catalog.chain_has_standby_backup =
        json.value("annotation", Json::object()).contains(kStandbyNote) ||
        (catalog.chain_has_standby_backup && backup->kind != BackupKind::kFull);
    catalog.history.timeline = std::max(catalog.history.timeline, backup->timeline);
  }
  return catalog;
}

// The names of descriptions and of marks begin with two numbers.
void AddOwnFile(std::string_view name, Catalog& catalog, TimelineMark& newest) {
  const std::string_view rest = name.substr(name.find('.') + 1);
  const uint64_t first = ParseUnsigned(name.substr(0, name.find('.'))).value_or(0);
  const uint64_t second = ParseUnsigned(rest.substr(0, rest.find('.'))).value_or(0);
  if (name == DescriptionFileName(first, Lsn(second))) {
    catalog.descriptions[first] = Lsn(second);
  }
  if (const TimelineMark mark = {Timeline(static_cast<uint32_t>(first)),
                                 Timeline(static_cast<uint32_t>(second))};
      name == mark.FileName() &&
      std::tie(mark.highest, mark.followed) > std::tie(newest.highest, newest.followed)) {
    newest = mark;
  }
}

void FollowMark(const TimelineMark& mark, Catalog& catalog) {
  catalog.highest_timeline = catalog.history.timeline;
  if (mark.highest < catalog.highest_timeline) {
    return;
  }
  catalog.history.timeline = mark.followed;
  std::erase_if(catalog.wal_files, [&](const auto& file) {
    const Timeline timeline = archive::ParseWalFile(file.first, catalog.segment_size).timeline;
    return timeline > mark.followed && timeline <= mark.highest;
  });
}

}  // namespace

Result<Catalog> ParseInfo(std::string_view json) {
  try {
    return ReadStanza(Json::parse(json).at(0));
  } catch (const Json::exception& error) {
    return Unreadable("the output of pgbackrest info").WithDetail(PrintableAscii(error.what()));
  }
}

// A segment is stored as NAME-CHECKSUM.EXTENSION, and gets that name only when it is complete.
void AddWalListing(std::string_view listing, Catalog& catalog) {
  using Kind = archive::WalFile::Kind;
  TimelineMark mark;
  while (!listing.empty()) {
    const std::string_view path = TakeLine(listing);
    std::string_view name = path.substr(path.rfind('/') + 1);
    if (name.ends_with(".tmp") || !path.starts_with(catalog.archive_id + "/")) {
      continue;
    }
    AddOwnFile(name, catalog, mark);
    name = name.substr(0, name.find('-'));
    const archive::WalFile file = archive::ParseWalFile(name, catalog.segment_size);
    if (file.kind == Kind::kSegment || file.kind == Kind::kHistory) {
      catalog.wal_files.emplace(name, path);
    }
    if (file.kind == Kind::kHistory) {
      catalog.history.timeline = std::max(catalog.history.timeline, file.timeline);
    }
  }
  FollowMark(mark, catalog);
}

void AddBackupListing(std::string_view listing, Catalog& catalog) {
  std::set<std::string_view> folders;
  while (!listing.empty()) {
    folders.insert(TakeLine(listing));
  }
  for (const BackupSet& backup : catalog.backups) {
    if (!folders.contains(backup.label)) {
      catalog.damaged.insert(backup.label);
    }
  }
}

Result<History> ParseHistoryFile(Timeline timeline, std::string_view text) {
  History history = {{}, timeline, Lsn()};
  while (!text.empty()) {
    std::string_view line = TakeLine(text);
    line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
    if (line.empty() || line.front() == '#') {
      continue;
    }
    const std::size_t tab = std::min(line.find('\t'), line.size() - 1);
    const uint64_t id = ParseUnsigned(line.substr(0, tab)).value_or(0);
    line.remove_prefix(tab + 1);
    const std::optional<Lsn> end = ParseLsn(line.substr(0, line.find('\t')));
    const uint64_t previous =
        history.ancestors.empty() ? 0 : history.ancestors.back().timeline.value();
    if (!end || id <= previous || id >= timeline.value()) {
      return Unreadable("the history file of timeline " + failover::IdText(timeline));
    }
    history.ancestors.push_back({Timeline(static_cast<uint32_t>(id)), *end});
  }
  if (history.ancestors.empty()) {
    return Unreadable("the empty history file of timeline " + failover::IdText(timeline));
  }
  return history;
}

std::string FilesWithBadPages(std::string_view info) {
  constexpr std::string_view kLabel = "error list: ";
  constexpr std::size_t kMaxListBytes = 300;
  const std::size_t at = info.find(kLabel);
  if (at == std::string_view::npos) {
    return "not known";
  }
  info.remove_prefix(at + kLabel.size());
  return PrintableAscii(TakeLine(info).substr(0, kMaxListBytes));
}

std::string VerifyFindings(std::string_view output) {
  const std::size_t status = output.find("status: ");
  if (status == std::string_view::npos) {
    return "pgbackrest verify gave no status";
  }
  output.remove_prefix(status);
  if (TakeLine(output) == "status: ok") {
    return "";
  }
  std::string findings = "pgbackrest verify found errors:";
  while (!output.empty()) {
    const std::string_view line = TakeLine(output);
    findings.append(" ").append(line.substr(std::min(line.find_first_not_of(' '), line.size())));
  }
  return PrintableAscii(findings);
}

std::optional<uint32_t> LastPercent(std::string_view log) {
  const std::size_t end = log.rfind("%)");
  log = log.substr(0, end == std::string_view::npos ? 0 : end);
  log.remove_prefix(log.rfind(' ') + 1);
  const std::optional<uint64_t> percent = ParseUnsigned(log.substr(0, log.find('.')));
  return percent && *percent <= 100 ? std::optional(static_cast<uint32_t>(*percent)) : std::nullopt;
}

}  // namespace pgquorum::backup
