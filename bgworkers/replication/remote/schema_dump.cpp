// The schema of another site, as the statements that this installation's pg_dump writes.
#include "pgcommon/pg.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>

extern "C" {
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "parser/parser.h"
#include "storage/fd.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"
#include "utils/wait_event.h"
}

#include "pgcommon/remote/conninfo.h"
#include "base/pinned_settings.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

void AppendShellWord(StringInfo command, const char* prefix, const char* word) {
  appendStringInfo(command, " %s'", prefix);
  for (const char* c = word; *c != '\0'; ++c) {
    appendStringInfo(command, *c == '\'' ? "'\\''" : "%c", *c);
  }
  appendStringInfoChar(command, '\'');
}

// Other accounts can read a command line, so it has no secret.
char* DumpCommand(List* options, ArrayType* excluded, ::File errors) {
  List* shown = NIL;
  for (int i = 0; i < list_length(options); ++i) {
    DefElem* option = list_nth_node(DefElem, options, i);
    if (strstr(option->defname, "password") == nullptr && strcmp(option->defname, "options") != 0) {
      shown = lappend(shown, option);
    }
  }
  char* directory = pstrdup(my_exec_path);
  get_parent_directory(directory);
  StringInfo command = makeStringInfo();
  AppendShellWord(command, "PGCONNECT_TIMEOUT=15 PGOPTIONS=",
                  pinned::LoginOptions(pinned::kBetweenClusters).c_str());
  AppendShellWord(command, "", psprintf("%s/pg_dump", directory));
  appendStringInfoString(command,
                         " --schema-only --use-set-session-authorization --no-password"
                         " --no-publications --no-subscriptions --no-tablespaces");
  AppendShellWord(command, "--encoding=", GetDatabaseEncodingName());
  AppendShellWord(command, "--dbname=", pgquorum::remote::FormatConninfo(shown));
  Datum* patterns = nullptr;
  int count = 0;
  deconstruct_array(excluded, TEXTOID, -1, false, TYPALIGN_INT, &patterns, nullptr, &count);
  for (int i = 0; i < count; ++i) {
    AppendShellWord(command, "--exclude-table=", TextDatumGetCString(patterns[i]));
  }
  AppendShellWord(command, "2>", FilePathName(errors));
  return command->data;
}

FILE* StartDump(const char* command, const char* password) {
  const char* inherited = getenv("PGPASSWORD");
  inherited = inherited == nullptr ? nullptr : pstrdup(inherited);
  auto set_password = [](const char* value) {
    if (value == nullptr) {
      unsetenv("PGPASSWORD");
    } else {
      setenv("PGPASSWORD", value, 1);
    }
  };
  FILE* pipe = nullptr;
  set_password(password == nullptr ? inherited : password);
  pg::Finally([&] { pipe = OpenPipeStream(command, PG_BINARY_R); },
              [&] { set_password(inherited); });
  if (pipe == nullptr) {
    ereport(ERROR, (errcode_for_file_access(), errmsg("could not run pg_dump: %m")));
  }
  return pipe;
}

char* RunDump(const char* conninfo, ArrayType* excluded) {
  List* options = pgquorum::remote::ParseConninfo(conninfo);
  ::File errors = OpenTemporaryFile(false);
  FILE* pipe = StartDump(DumpCommand(options, excluded, errors),
                         pgquorum::remote::ConninfoValue(options, "password"));
  StringInfo script = makeStringInfo();
  char buffer[8192];
  while (std::size_t size = fread(buffer, 1, sizeof(buffer), pipe)) {
    appendBinaryStringInfo(script, buffer, static_cast<int>(size));
    CHECK_FOR_INTERRUPTS();
  }
  const bool complete = ferror(pipe) == 0;
  const int status = ClosePipeStream(pipe);
  CHECK_FOR_INTERRUPTS();
  if (status != 0 || !complete) {
    ssize_t size = FileRead(errors, buffer, sizeof(buffer) - 1, 0, PG_WAIT_EXTENSION);
    buffer[std::max<ssize_t>(size, 0)] = '\0';
    ereport(ERROR, (errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
                    errmsg("could not read the schema of the other site"),
                    errdetail_internal("%s", pchomp(buffer)),
                    errhint("Create the schema at this site, and join without copy_schema.")));
  }
  FileClose(errors);
  pg_verifymbstr(script->data, script->len, false);
  return script->data;
}

// pg_dump brackets its output with two commands for psql, whose random key no object can contain.
void BlankPsqlCommands(char* script) {
  char* first = strstr(script, "\n\\restrict ");
  const char* statements = strstr(script, "\nSET ");
  if (first == nullptr || (statements != nullptr && statements < first)) {
    return;
  }
  const char* command = first + 2;
  const char* last = psprintf("\n\\un%s", pnstrdup(command, strcspn(command, "\n")));
  for (char* line : {first, strstr(script, last)}) {
    if (line != nullptr) {
      memset(line + 1, ' ', strcspn(line + 1, "\n"));
    }
  }
}

const char* SkipComments(const char* text) {
  text += strspn(text, " \n");
  while (strncmp(text, "--", 2) == 0) {
    text += strcspn(text, "\r\n");
    text += strspn(text, " \r\n");
  }
  return text;
}

}  // namespace

}  // namespace pgquorum::replication::server

// Each statement begins with its first keyword and has no semicolon.
PGQUORUM_FUNCTION(pgquorum_dump_schema) {
  namespace server = pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may copy the schema of another site")));
  }
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  auto* result = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  char* script = server::RunDump(text_to_cstring(PG_GETARG_TEXT_PP(0)), PG_GETARG_ARRAYTYPE_P(1));
  server::BlankPsqlCommands(script);
  List* statements = raw_parser(script, RAW_PARSE_DEFAULT);
  for (int i = 0; i < list_length(statements); ++i) {
    const RawStmt* statement = list_nth_node(RawStmt, statements, i);
    const char* source =
        pnstrdup(script + statement->stmt_location, static_cast<Size>(statement->stmt_len));
    Datum value = CStringGetTextDatum(server::SkipComments(source));
    bool is_null = false;
    tuplestore_putvalues(result->setResult, result->setDesc, &value, &is_null);
  }
  return Datum{0};
}
