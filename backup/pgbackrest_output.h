// Reads what pgBackRest prints, and PostgreSQL's timeline history files. Errors are XX001.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "backup/catalog.h"

namespace pgquorum::backup {

// pgquorum's annotations of a backup.
inline constexpr char kFusionNote[] = "pgquorum_fusion";
inline constexpr char kJobNote[] = "pgquorum_job";
inline constexpr char kSegmentSizeNote[] = "pgquorum_wal_segment_size";
inline constexpr char kStandbyNote[] = "pgquorum_standby";
inline constexpr char kVerifiedNote[] = "pgquorum_verified_us";

// `info --output=json` of one stanza: sets `backups` and `segment_size`. 58030 if it tells of a
// repository that cannot be read.
Result<Catalog> ParseInfo(std::string_view json);

// `repo-ls --recurse` of a stanza's archive: sets `wal_files`, `descriptions`,
// `history.timeline` and `highest_timeline`.
void AddWalListing(std::string_view listing, Catalog& catalog);

// `repo-ls` of a stanza's backups: one without a folder is damaged.
void AddBackupListing(std::string_view listing, Catalog& catalog);

Result<History> ParseHistoryFile(Timeline timeline, std::string_view text);

// From `info --set`: a list for people, of limited length.
std::string FilesWithBadPages(std::string_view info);

// What `verify --output=text` complains of; empty if nothing. Its exit status does not tell.
std::string VerifyFindings(std::string_view output);

// From the end of a log with the level "detail".
std::optional<uint32_t> LastPercent(std::string_view log);

}  // namespace pgquorum::backup

#include "base/pure.h"
