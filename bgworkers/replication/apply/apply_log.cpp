#include "bgworkers/replication/apply/apply_log.h"

#include <algorithm>
#include <array>
#include <string>

#include "multimaster/change/dead_letter.h"
#include "multimaster/change/record.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMaxArguments = 12;

// Arguments of one statement, by position.
struct Arguments {
  int count = 0;
  Oid types[kMaxArguments];
  Datum values[kMaxArguments];
  char nulls[kMaxArguments];

  void Add(Oid type, Datum value, bool is_null = false) {
    types[count] = type;
    values[count] = value;
    nulls[count] = is_null ? 'n' : ' ';
    ++count;
  }
  void AddText(const char* text) {
    Add(TEXTOID, text == nullptr ? Datum(0) : CStringGetTextDatum(text), text == nullptr);
  }
  void AddTime(Hlc time) {
    Add(TIMESTAMPTZOID, TimestampTzGetDatum(static_cast<TimestampTz>(time.value())), !time);
  }
  void AddSite(SiteId site) { Add(INT4OID, Int32GetDatum(site.value()), !site); }
};

// `plan` is the caller's, static: after a cut there is a conflict to write down for most rows.
uint64_t Run(SPIPlanPtr& plan, const char* statement, Arguments& arguments) {
  SavedUser caller = SwitchToSuperuser();
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  if (plan == nullptr) {
    plan = SPI_prepare(statement, arguments.count, arguments.types);
    SPI_keepplan(plan);
  }
  int result = SPI_execute_plan(plan, arguments.values, arguments.nulls, false, 0);
  if (result < 0) {
    elog(ERROR, "statement failed: %s", SPI_result_code_string(result));
  }
  uint64_t processed = SPI_processed;
  SPI_finish();
  RestoreUser(caller);
  return processed;
}

const char* NameOf(Operation operation) {
  switch (operation) {
    case Operation::kInsert:
      return "insert";
    case Operation::kUpdate:
      return "update";
    case Operation::kDelete:
      return "delete";
  }
  return "unknown";
}

const char* NameOf(Outcome outcome) {
  switch (outcome) {
    case Outcome::kApplied:
      return "applied";
    case Outcome::kSkipped:
      return "skipped";
    case Outcome::kMerged:
      return "merged";
    case Outcome::kKeptBoth:
      return "kept_both";
    case Outcome::kDeadLetter:
      return "dead_letter";
    case Outcome::kNeedsImage:
      break;
  }
  return "unknown";
}

// The values as they came, so that nothing about this site's table can make it fail.
char* RemoteJson(const RelationRecord& remote, const RowRecord& row) {
  StringInfoData out;
  initStringInfo(&out);
  appendStringInfoChar(&out, '{');
  bool first = true;
  for (std::size_t i = 0; i < row.image.size() && i < remote.columns.size(); ++i) {
    const Value& value = row.image[i];
    bool left_out =
        row.operation == Operation::kDelete && !remote.columns[i].key && remote.HasKey();
    if (left_out || value.kind == Value::Kind::kUnchanged) {
      continue;
    }
    appendStringInfoString(&out, first ? "" : ",");
    first = false;
    escape_json(&out, remote.columns[i].name.c_str());
    appendStringInfoChar(&out, ':');
    if (value.kind == Value::Kind::kNull) {
      appendStringInfoString(&out, "null");
    } else {
      escape_json(&out, value.data.c_str());
    }
  }
  appendStringInfoChar(&out, '}');
  return out.data;
}

// The values of the key, as texts.
char* KeyText(const RelationRecord& remote, const RowRecord& row) {
  StringInfoData out;
  initStringInfo(&out);
  for (std::size_t i = 0; i < row.image.size() && i < remote.columns.size(); ++i) {
    if (remote.columns[i].key) {
      appendStringInfoChar(&out, out.len == 0 ? '[' : ',');
      escape_json(&out, row.image[i].data.c_str());
    }
  }
  appendStringInfoChar(&out, ']');
  return out.data;
}

Datum ChangeBytes(const RelationRecord& remote, const RowRecord& row) {
  static std::string bytes;
  pg::Boundary([&] { bytes = EncodeDeadLetter(remote, row); });
  return PointerGetDatum(cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size())));
}

char* TableName(const RelationRecord& remote) {
  return psprintf("%s", quote_qualified_identifier(remote.schema.c_str(), remote.name.c_str()));
}

void AddLocalRow(Arguments& arguments, TupleTableSlot* local) {
  if (local == nullptr) {
    arguments.Add(JSONOID, 0, true);
    return;
  }
  Datum row = ExecFetchSlotHeapTupleDatum(local);
  arguments.Add(JSONOID, DirectFunctionCall1(row_to_json, row));
}

char* RowJson(TupleTableSlot* row) {
  return row == nullptr ? nullptr
                        : TextDatumGetCString(
                              DirectFunctionCall1(row_to_json, ExecFetchSlotHeapTupleDatum(row)));
}

char* RootName(Relation leaf) {
  const Oid table = RulesOf(leaf).root;
  return quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)),
                                    get_rel_name(table));
}

// A site knows its own writes, unless the row is merged of several sites' columns. What is older
// than the stable line has reached every site, which has logged the conflict if there was one. The
// rows that a table had before its first copy are known to nobody else.
bool MayBeUnseen(const ApplyContext& context, const Stamp& written, bool merged) {
  const SiteId writer = written.origin.site;
  if (context.initial) {
    return !writer || writer == SiteId(context.own_site);
  }
  const auto time = static_cast<TimestampTz>(written.hlc.value());
  return (merged || writer != context.stamp.origin.site) && time > kBeforeReplication &&
         time >= FactsOfGroup().stable_line;
}

// Monitoring roles and alerts get this text. Errors of the link, the disk and the catalog quote no
// row. Any other may, and so only the server log has it.
const char* WithoutValues(const char* error) {
  constexpr std::size_t kCodeLength = 5;
  constexpr std::array kHarmlessClasses = {"08", "0A", "25", "28", "3D", "3F", "40",
                                           "42", "53", "55", "57", "58", "RX", "XX"};
  const std::string_view text = error == nullptr ? "" : error;
  if (text.starts_with("23")) {  // the message names a constraint, and the detail has the row
    return pnstrdup(error, std::min(text.size(), text.find(" (")));
  }
  const bool has_code = text.find(": ") == kCodeLength;
  const auto is_its_class = [text](const char* code) { return text.starts_with(code); };
  return !has_code || std::ranges::any_of(kHarmlessClasses, is_its_class)
             ? error
             : psprintf("%.5s: a row could not be applied; the server log has the error", error);
}

void InsertOverwritten(const ApplyContext& context, const char* table, const Stamp& written,
                       const char* local, const char* copied, Strategy strategy) {
  Arguments arguments;
  arguments.AddText(table);
  arguments.AddText(copied == nullptr ? "delete" : local == nullptr ? "insert" : "update");
  arguments.AddSite(written.origin.site);
  arguments.AddTime(written.hlc);
  arguments.AddSite(context.stamp.origin.site);
  arguments.AddTime(context.stamp.hlc);
  arguments.AddText(local);
  arguments.AddText(copied);
  arguments.AddText(NameOf(strategy).data());
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "INSERT INTO pgquorum_internal.replication_conflict (table_name, kind, outcome, operation,"
      " local_site_id, local_time, remote_site_id, remote_time, local_row, remote_row, strategy)"
      " VALUES ($1, 'overwritten_by_copy', 'applied', $2, $3, $4, $5, $6, $7::json, $8::json, $9)",
      arguments);
}

}  // namespace

void LogConflict(const ApplyContext& context, const RelationRecord& remote, const RowRecord& row,
                 const StampedRow& known, const StampVerdict& verdict, Strategy strategy,
                 TupleTableSlot* local) {
  Stamp mine = known.live && known.written > known.deleted ? known.written : known.deleted;
  Arguments arguments;
  arguments.AddText(TableName(remote));
  arguments.AddText(kConflictNames[static_cast<std::size_t>(verdict.conflict)].data());
  arguments.AddText(NameOf(verdict.outcome));
  arguments.AddText(NameOf(row.operation));
  arguments.AddSite(mine.origin.site);
  arguments.AddTime(mine.hlc);
  arguments.AddSite(context.stamp.origin.site);
  arguments.AddTime(context.stamp.hlc);
  AddLocalRow(arguments, local);
  arguments.AddText(RemoteJson(remote, row));
  arguments.AddText(NameOf(strategy).data());
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "INSERT INTO pgquorum_internal.replication_conflict (table_name, kind, outcome, operation,"
      " local_site_id, local_time, remote_site_id, remote_time, local_row, remote_row, strategy)"
      " VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10::json, $11)",
      arguments);
}

void LogOverwritten(const ApplyContext& context, Relation leaf, const Stamp& written,
                    TupleTableSlot* local, TupleTableSlot* copied) {
  const TableRules& rules = RulesOf(leaf);
  if ((local == nullptr && !written) || !MayBeUnseen(context, written, rules.column_level)) {
    return;
  }
  const char* before = RowJson(local);
  const char* after = RowJson(copied);
  if (before == nullptr || after == nullptr || strcmp(before, after) != 0) {
    // A copy decides by stamps where the stream would have left the sites different.
    InsertOverwritten(context, RootName(leaf), written, before, after,
                      rules.keeps_state ? rules.strategy : Strategy::kLastWriterWins);
  }
}

void LogOverwrittenDisplaced(const ApplyContext& context, Relation leaf, const bytea* key,
                             const Stamp& written, TupleTableSlot* copied) {
  const TableRules& rules = RulesOf(leaf);
  if (!MayBeUnseen(context, written, rules.column_level)) {
    return;
  }
  Arguments arguments;
  arguments.AddText(RootName(leaf));
  arguments.AddText(copied == nullptr ? "delete" : "update");
  arguments.AddSite(context.stamp.origin.site);
  arguments.AddTime(context.stamp.hlc);
  arguments.AddText(RowJson(copied));
  arguments.AddText(NameOf(rules.keeps_state ? rules.strategy : Strategy::kLastWriterWins).data());
  arguments.Add(OIDOID, ObjectIdGetDatum(rules.root));
  arguments.Add(BYTEAOID, PointerGetDatum(key));
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "INSERT INTO pgquorum_internal.replication_conflict (table_name, kind, outcome, operation,"
      " local_site_id, local_time, remote_site_id, remote_time, local_row, remote_row, strategy)"
      " SELECT $1, 'overwritten_by_copy', 'applied', $2, site_id, written_at, $3, $4, row_value,"
      " $5::json, $6 FROM pgquorum_internal.displaced_row"
      " WHERE relation = $7 AND key = $8 AND row_value::text IS DISTINCT FROM $5",
      arguments);
}

void LogRemovedKeyless(const ApplyContext& context, const RelationRecord& table,
                       const RowRecord& row, const Stamp& written) {
  if (MayBeUnseen(context, written, false)) {
    ApplyContext now = context;  // the merged history does not say which change has removed it
    now.stamp.hlc = Hlc(static_cast<uint64_t>(GetCurrentTimestamp()));
    PushActiveSnapshot(GetTransactionSnapshot());
    InsertOverwritten(now, TableName(table), written, RemoteJson(table, row), nullptr,
                      Strategy::kLastWriterWins);
    PopActiveSnapshot();
  }
}

void LogDeletedDisplacedRow(Relation leaf, const Stamp& stamp, TupleTableSlot* row) {
  Arguments arguments;
  arguments.AddText(RootName(leaf));
  arguments.AddSite(stamp.origin.site);
  arguments.AddTime(stamp.hlc);
  arguments.AddSite(SiteId(FactsOfGroup().own_site));
  AddLocalRow(arguments, row);
  arguments.AddText(NameOf(RulesOf(leaf).strategy).data());
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "INSERT INTO pgquorum_internal.replication_conflict (table_name, kind, outcome, operation,"
      " local_site_id, local_time, remote_site_id, remote_time, local_row, strategy)"
      " VALUES ($1, 'delete_displaced', 'applied', 'delete', $2, $3, $4, clock_timestamp(), $5, "
      "$6)",
      arguments);
}

void LogDeadLetter(const ApplyContext& context, const RelationRecord& remote, const RowRecord& row,
                   const Failure& failure) {
  PushActiveSnapshot(GetTransactionSnapshot());
  Arguments arguments;
  arguments.AddText(TableName(remote));
  arguments.AddText(NameOf(row.operation));
  arguments.AddSite(context.stamp.origin.site);
  arguments.AddTime(context.stamp.hlc);
  arguments.AddText(RemoteJson(remote, row));
  arguments.AddText(failure.sqlstate);
  arguments.AddText(failure.message);
  arguments.AddText(failure.detail);
  arguments.AddText(KeyText(remote, row));
  arguments.Add(BYTEAOID, ChangeBytes(remote, row));
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "INSERT INTO pgquorum_internal.dead_letter (table_name, operation, remote_site_id,"
      " remote_time, remote_row, sqlstate, message, detail, row_key, change)"
      " VALUES ($1, $2, $3, $4, $5::json, $6, $7, $8, $9, $10)",
      arguments);
  PopActiveSnapshot();
}

void DropEarlierLetters(const ApplyContext& context, const RelationRecord& remote,
                        const RowRecord& row, int64_t before) {
  if (!remote.HasKey()) {
    return;  // no row replaces another
  }
  PushActiveSnapshot(GetTransactionSnapshot());
  Arguments arguments;
  arguments.AddText(TableName(remote));
  arguments.AddSite(context.stamp.origin.site);
  arguments.AddTime(context.stamp.hlc);
  arguments.AddText(KeyText(remote, row));
  arguments.Add(INT8OID, Int64GetDatum(before));
  static SPIPlanPtr plan = nullptr;
  Run(plan,
      "DELETE FROM pgquorum_internal.dead_letter WHERE table_name = $1 AND remote_site_id = $2"
      " AND remote_time = $3 AND row_key = $4 AND ($5 = 0 OR id < $5)",
      arguments);
  PopActiveSnapshot();
}

bool ReportActivity(const Activity& activity) {
  // Nothing of another site's: it must not move the progress that stands for one.
  RepOriginId origin = replorigin_session_origin;
  replorigin_session_origin = InvalidRepOriginId;
  StartTransactionCommand();
  PushActiveSnapshot(GetTransactionSnapshot());
  Arguments arguments;
  arguments.Add(INT4OID, Int32GetDatum(activity.site));
  arguments.AddText(activity.state);
  arguments.AddText(WithoutValues(activity.last_error));
  arguments.Add(INT8OID, Int64GetDatum(activity.transactions));
  arguments.Add(INT8OID, Int64GetDatum(activity.rows));
  arguments.Add(INT8OID, Int64GetDatum(activity.conflicts));
  arguments.Add(INT8OID, Int64GetDatum(activity.repeats));
  arguments.Add(INT4OID, Int32GetDatum(MyProcPid));
  arguments.Add(INT8OID, Int64GetDatum(activity.clock_ahead_ms), !activity.clock_is_known);
  static SPIPlanPtr plan = nullptr;
  uint64_t rows = Run(
      plan,
      "INSERT INTO pgquorum_internal.replication_activity AS a (site_id, state, last_error,"
      " transactions, row_changes, conflicts, repeats, pid, clock_ahead_ms, reported_at)"
      " SELECT $1, $2, $3, $4, $5, $6, $7, $8, $9, now() FROM pgquorum_internal.replication_site"
      " WHERE site_id = $1"
      " ON CONFLICT (site_id) DO UPDATE SET state = EXCLUDED.state,"
      " last_error = EXCLUDED.last_error, transactions = EXCLUDED.transactions,"
      " row_changes = EXCLUDED.row_changes, conflicts = EXCLUDED.conflicts,"
      " repeats = EXCLUDED.repeats, pid = EXCLUDED.pid, reported_at = EXCLUDED.reported_at,"
      " clock_ahead_ms = EXCLUDED.clock_ahead_ms",
      arguments);
  PopActiveSnapshot();
  CommitTransactionCommand();
  replorigin_session_origin = origin;
  return rows > 0;
}

}  // namespace pgquorum::replication::server
