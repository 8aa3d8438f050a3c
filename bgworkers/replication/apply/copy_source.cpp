#include "bgworkers/replication/apply/copy_source.h"

#include <algorithm>
#include <map>
#include <string>

extern "C" {
#include "access/table.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
}

#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

constexpr std::size_t kFirstFetchRows = 100;
constexpr std::size_t kMostFetchRows = 10'000;
constexpr std::size_t kFetchBytes = std::size_t{2} << 20;

// Static: an error jumps over frames.
struct CopySource {
  remote::Connection* link = nullptr;
  bool updated = false;         // false: it has the functions of release 0.1.0
  bool has_exact_text = false;  // false: release 0.2.0 or older
  bool has_history = false;
  PGresult* rows = nullptr;
  std::map<Oid, std::string> enum_labels;
};
CopySource g_source;

// A stamp that the server has forgotten, or never had, is the oldest that there is.
const char* StampColumns() {
  return g_source.updated ? "greatest(pgquorum_internal.commit_time_of(t.xmin), 1),"
                            " pgquorum_internal.commit_site_of(t.xmin)"
                          : "greatest((pgquorum_internal.stamp_of(t.xmin)).time, 1),"
                            " (pgquorum_internal.stamp_of(t.xmin)).site";
}

void RequestRows(const char* cursor, std::size_t count) {
  char statement[2 * NAMEDATALEN];
  snprintf(statement, sizeof(statement), "FETCH %zu FROM %s", count, cursor);
  g_source.link->Start(statement);
}

void AwaitSourceRows() {
  PQclear(g_source.rows);
  g_source.rows = nullptr;
  g_source.link->Expect(PGRES_TUPLES_OK);
  g_source.rows = g_source.link->TakeResult();
  NoteProgress();
}

// The other site reads the next batch while this one writes the last.
void ReadCursor(const char* cursor, Oid table, TakeResult take) {
  std::size_t wanted = kFirstFetchRows;
  RequestRows(cursor, wanted);
  for (bool more = true; more;) {
    AwaitSourceRows();
    auto count = static_cast<std::size_t>(PQntuples(g_source.rows));
    more = count == wanted;
    if (more) {
      wanted = std::clamp(count * kFetchBytes / PQresultMemorySize(g_source.rows), std::size_t{1},
                          kMostFetchRows);
      RequestRows(cursor, wanted);
    }
    take(g_source.rows, table);
  }
  char statement[2 * NAMEDATALEN];
  snprintf(statement, sizeof(statement), "CLOSE %s", cursor);
  g_source.link->Execute(statement);
}

void ReadQuery(const char* query, Oid table, TakeResult take) {
  g_source.link->Execute(psprintf("DECLARE c NO SCROLL CURSOR FOR %s", query));
  ReadCursor("c", table, take);
}

Oid LocalEnumValue(Oid remote, Oid type) {
  auto label = g_source.enum_labels.find(remote);
  if (label == g_source.enum_labels.end()) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                    errmsg("row metadata of another site has unknown enum value %u", remote)));
  }
  return DatumGetObjectId(
      DirectFunctionCall2(enum_in, CStringGetDatum(label->second.c_str()), ObjectIdGetDatum(type)));
}

}  // namespace

void BeginReadingSource(remote::Connection* link) {
  g_source.link = link;
  g_source.updated =
      link->AskForText("SELECT to_regproc('pgquorum_internal.commit_time_of')") != nullptr;
  g_source.has_exact_text =
      link->AskForText("SELECT to_regproc('pgquorum_internal.exact_text')") != nullptr;
  g_source.has_history =
      link->AskForText("SELECT to_regclass('pgquorum_internal.row_history')") != nullptr;
  link->Start("SELECT oid, enumlabel FROM pg_enum");
  AwaitSourceRows();
  pg::Boundary([] {
    g_source.enum_labels.clear();
    for (int i = 0; i < PQntuples(g_source.rows); ++i) {
      g_source.enum_labels[atooid(PQgetvalue(g_source.rows, i, 0))] =
          PQgetvalue(g_source.rows, i, 1);
    }
  });
}

bool SourceHasHistory() {
  return g_source.has_history;
}

const char* SourceColumn(const char* name, Oid type) {
  const char* quoted = quote_identifier(name);
  return g_source.has_exact_text && pg::HasLossyOutput(type)
             ? psprintf("pgquorum_internal.exact_text(t.%s) AS %s", quoted, quoted)
             : psprintf("t.%s", quoted);
}

void ReadCatalogRows(const char* columns, const char* from, Oid table, TakeResult take) {
  ReadQuery(psprintf("SELECT %s, %s FROM %s", StampColumns(), columns, from), table, take);
}

void ReadTableRows(const char* columns, const char* name, bool by_stamp, Oid table, TakeResult take,
                   const char* where) {
  const char* head =
      psprintf("SELECT %s%s%s FROM", StampColumns(), *columns == '\0' ? "" : ", ", columns);
  const char* tail = psprintf(by_stamp ? "t %s ORDER BY 1, 2" : "t %s", where);
  if (!g_source.updated) {
    ReadQuery(psprintf("%s %s %s", head, name, tail), table, take);
    return;
  }
  char* cursors = g_source.link->AskForText(
      psprintf("SELECT string_agg(quote_ident(c), ',')"
               " FROM pgquorum_internal.plan_as_owner(%s, %s, %s) c",
               quote_literal_cstr(name), quote_literal_cstr(head), quote_literal_cstr(tail)));
  while (const char* cursor = strsep(&cursors, ",")) {
    ReadCursor(cursor, table, take);
  }
}

void ReadDisplacedKeyless(const char* columns, const char* name, Oid table, TakeResult take) {
  if (g_source.has_history) {
    ReadQuery(
        psprintf(
            "SELECT (extract(epoch FROM written_at) * 1000000 - 946684800000000)::bigint, site_id%s"
            " FROM pgquorum_internal.displaced_row t WHERE relation = %s::regclass ORDER BY 1, 2",
            columns, name),
        table, take);
  }
}

bool SourceHasRowMetadata(const char* table) {
  return g_source.link->AskForText(psprintf("SELECT max(1) FROM pgquorum_internal.row_state"
                                            " WHERE relation = %s::regclass AND writer <> '0'",
                                            table)) != nullptr;
}

bytea* BytesAt(PGresult* rows, int row, int column) {
  std::size_t size = 0;
  unsigned char* bytes =
      PQunescapeBytea(reinterpret_cast<unsigned char*>(PQgetvalue(rows, row, column)), &size);
  if (bytes == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
  }
  bytea* copy =
      cstring_to_text_with_len(reinterpret_cast<const char*>(bytes), static_cast<int>(size));
  PQfreemem(bytes);
  return copy;
}

void TranslateKey(Oid table, char* key, std::size_t size) {
  Relation relation = table_open(table, AccessShareLock);
  TupleDesc descriptor = RelationGetDescr(relation);
  Key columns = KeyOf(relation);
  Datum* values = nullptr;
  for (int i = 0; i < columns.count; ++i) {
    int place = columns.columns[i] - 1;
    Oid type = getBaseType(TupleDescAttr(descriptor, place)->atttypid);
    if (!type_is_enum(type)) {
      continue;
    }
    if (values == nullptr) {
      values = static_cast<Datum*>(palloc0(sizeof(Datum) * static_cast<Size>(descriptor->natts)));
      KeyValues(relation, columns, cstring_to_text_with_len(key, static_cast<int>(size)), values);
    }
    values[place] = ObjectIdGetDatum(LocalEnumValue(DatumGetObjectId(values[place]), type));
  }
  if (values != nullptr) {
    memcpy(key, VARDATA(KeyBytes(relation, columns, values)), size);
  }
  table_close(relation, NoLock);
}

}  // namespace pgquorum::replication::server
