#include "extension/sharding/session/exported_snapshot.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/session/common_snapshot.h"
#include "extension/sharding/session/participant.h"

extern "C" {
#include "storage/fd.h"
}

#include <unistd.h>

namespace pgquorum::sharding {
namespace {

// The file lasts no longer than its transaction, and recovery empties the directory.
struct ExportFile {
  Oid database;
  GroupSet groups;
  std::array<NameData, kMaxGroups> names;  // empty for a group of release 0.2.0
};

List* g_export_paths = NIL;

// PostgreSQL's names have three numbers. A router's session may add a fourth.
char* ExportPath(const char* name) {
  int length = 0;
  for (int dashes = 0; isxdigit(static_cast<unsigned char>(name[length])) != 0 ||
                       (name[length] == '-' && ++dashes < 3);) {
    ++length;
  }
  return psprintf("pg_snapshots/%.*s.groups", length, name);
}

bool TryRequest(int group, Op op, int number) {
  if (At(group).link().transaction_status() != PQTRANS_INTRANS) {
    return false;
  }
  Put(At(group).Queue(Access::kRead), op, number);
  At(group).Send();
  return At(group).TryReceive();
}

}  // namespace

void ExportAtGroups(const char* name, int number, GroupSet groups) {
  Exchange(groups);
  auto* contents = New<ExportFile>();
  contents->database = MyDatabaseId;
  for (const int group : groups) {
    if (const Link& link = At(group).link(); link.is_open() && link.level() == GroupLevel::kBase) {
      contents->groups.Add(group);
    } else if (TryRequest(group, Op::kExportSnapshot, number)) {
      StringInfoData reply = link.Reply();
      namestrcpy(&contents->names[static_cast<Size>(group)], GetText(&reply));
      contents->groups.Add(group);
    }
  }
  const char* path = ExportPath(name);
  InContext(TopTransactionContext,
            [path] { g_export_paths = lappend(g_export_paths, pstrdup(path)); });
  FILE* file = AllocateFile(path, PG_BINARY_W);
  if (file == nullptr || fwrite(contents, sizeof *contents, 1, file) != 1 || FreeFile(file) != 0) {
    ereport(ERROR, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", path)));
  }
}

std::optional<GroupSet> ImportAtGroups(const char* name) {
  FILE* file = AllocateFile(ExportPath(name), PG_BINARY_R);
  if (file == nullptr) {
    return std::nullopt;
  }
  auto* contents = New<ExportFile>();
  const bool whole = fread(contents, sizeof *contents, 1, file) == 1;
  FreeFile(file);
  if (!whole || contents->database != MyDatabaseId) {
    return std::nullopt;
  }
  GroupSet imported;
  GroupSet unable;
  for (const int group : BeginWhereAvailable(contents->groups & ActiveGroups())) {
    const char* there = NameStr(contents->names[static_cast<Size>(group)]);
    if (*there == '\0') {
      unable.Add(group);
      continue;
    }
    At(group).Send(psprintf("SET TRANSACTION SNAPSHOT %s", quote_literal_cstr(there)));
    if (At(group).TryReceive() && TryRequest(group, Op::kKeepImported, kTransactionSnapshot)) {
      imported.Add(group);
    }
  }
  for (const int group : unable) {
    ereport(WARNING,
            (errmsg("shard group \"%s\" is read with a later snapshot than the imported one",
                    At(group).name()),
             errhint("Upgrade pgquorum there.")));
  }
  return unable.empty() ? imported
                        : imported | TakeCommonSnapshot(kTransactionSnapshot, {}, unable, nullptr);
}

void RemoveExports() {
  for (const char* path : Each<char>(std::exchange(g_export_paths, NIL))) {
    unlink(path);
  }
}

}  // namespace pgquorum::sharding
