// The part of compat.h about reading pg_hba.conf and pg_ident.conf.
#pragma once

#include "pgcommon/port.h"

extern "C" {
#include "storage/fd.h"
}

namespace pgquorum::compat {

// The lines are TokenizedAuthLine, and valid until CloseAuthFile().
struct AuthFile {
  FILE* file = nullptr;
  List* lines = NIL;
};

// Reads `path` as if it were the file `name`, beside which included files are looked for. Raises if
// it cannot be opened; a faulty line has its err_msg.
inline void OpenAuthFile(const char* path, const char* name, AuthFile& opened) {
#if PG_VERSION_NUM >= 160000
  opened.file = open_auth_file(path, ERROR, 0, nullptr);
  tokenize_auth_file(name, opened.file, &opened.lines, DEBUG3, 0);
#else
  opened.file = AllocateFile(path, "r");
  if (opened.file == nullptr) {
    ereport(ERROR, (errcode_for_file_access(), errmsg("could not open file \"%s\": %m", path)));
  }
  tokenize_auth_file(name, opened.file, &opened.lines, DEBUG3);
#endif
}

inline void CloseAuthFile(const AuthFile& opened) {
  if (opened.file != nullptr) {
#if PG_VERSION_NUM >= 160000
    free_auth_file(opened.file, 0);
#else
    FreeFile(opened.file);
#endif
  }
}

// Empty for a line of the file `name` itself.
inline const char* IncludedFileOf([[maybe_unused]] const TokenizedAuthLine& line,
                                  [[maybe_unused]] const char* name) {
#if PG_VERSION_NUM >= 160000
  return strcmp(line.file_name, name) == 0 ? "" : line.file_name;
#else
  return "";
#endif
}

}  // namespace pgquorum::compat
