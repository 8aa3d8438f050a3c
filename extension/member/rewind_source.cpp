// The source's part of a rewind.
//
// pg_rewind copies every file that its source lists and that is not a relation: all retained and
// preallocated WAL, and the source's logs and keys. It has no option against that. So in a session
// that asks for it (extension/boot/rewind.h), its listing query is replaced by one that lists only
// the database and the WAL that the target needs. The new query calls the same functions, with the
// same privileges.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "lib/stringinfo.h"
#include "parser/analyze.h"
#include "replication/message.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
}

#include "extension/boot/data_layout.h"
#include "extension/boot/rewind.h"
#include "extension/member/rewind_source.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::member {

namespace {

// If a release of pg_rewind words it otherwise, the rewind is still correct but copies everything.
constexpr char kRewindListing[] = "WITH RECURSIVE files (path, filename, size, isdir)";

constexpr char kFilteredListing[] = R"(
WITH RECURSIVE tree (path, size, isdir) AS (
  SELECT name, size, isdir FROM unnest(ARRAY[%s]) name, pg_stat_file(name, true) WHERE size IS NOT NULL
  UNION ALL
  SELECT path || '/' || name, file.size, file.isdir
  FROM tree, pg_ls_dir(path, true, false) name, pg_stat_file(path || '/' || name, true) file
  WHERE tree.isdir AND name <> 'lost+found'
    AND (path NOT IN ('pg_wal', 'pg_wal/archive_status') OR name = 'archive_status'
         OR name ~ '^[0-9A-F]{8}[.]history'
         OR name ~ '^[0-9A-F]{24}' AND substr(name, 9, 16) COLLATE "C" BETWEEN %s AND '%s'))
SELECT path, size, isdir,
       (SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE path = 'pg_tblspc/' || oid::text)
FROM tree)";

const char* FilteredListing(const char* first_segment) {
  StringInfoData entries;
  initStringInfo(&entries);
  appendStringInfo(&entries, "'PG_VERSION', '%s', '%s'", boot::kGlobalDirectory,
                   boot::kWalDirectory);
  for (std::string_view name : boot::kDatabaseEntries) {
    appendStringInfo(&entries, ", '%.*s'", static_cast<int>(name.size()), name.data());
  }
  // Later files are preallocated. What is written to them from now on comes by streaming.
  char last[MAXFNAMELEN] = "FFFFFFFFFFFFFFFFFFFFFFFF";
  if (!RecoveryInProgress()) {
    XLogFileName(last, 0, GetXLogInsertRecPtr() / static_cast<uint64>(wal_segment_size),
                 wal_segment_size);
  }
  return psprintf(kFilteredListing, entries.data, quote_literal_cstr(first_segment), last + 8);
}

// The target is consistent only at the source's insert position. On an idle primary the WAL up to
// there would not be flushed, and so not be streamed, for many seconds.
void FlushWalForTarget(int /*code*/, Datum /*argument*/) {
  if (!RecoveryInProgress()) {
    XLogFlush(compat::LogMessage("pgquorum_rewind", "", 0, false));
  }
}

}  // namespace

void FilterRewindListing(ParseState* state, Query* query) {
  if (query->cteList == NIL || state->p_sourcetext == nullptr ||
      strncmp(state->p_sourcetext, kRewindListing, sizeof(kRewindListing) - 1) != 0) {
    return;
  }
  const char* first_segment = GetConfigOption(boot::kFirstSegmentSetting, true, false);
  if (first_segment == nullptr || *first_segment == '\0') {
    return;
  }
  static bool flushes_at_exit = false;
  if (!flushes_at_exit) {
    flushes_at_exit = true;
    before_shmem_exit(FlushWalForTarget, 0);
  }
  const char* text = FilteredListing(first_segment);
  Query* filtered = parse_analyze_fixedparams(linitial_node(RawStmt, pg_parse_query(text)), text,
                                              nullptr, 0, nullptr);
  filtered->stmt_location = query->stmt_location;
  filtered->stmt_len = query->stmt_len;
  *query = *filtered;
}

}  // namespace pgquorum::member
