// What a module that calls the core has of it, beside the table of events.
#pragma once

#include "pgcommon/pg.h"
#include "pgcommon/version.h"

namespace pgquorum::modules {

struct Entry {
  const char* version;
  int server_version;
  // Fills in the table of events, once in a process. Null in a module that has no handlers.
  void (*attach)(bool member);
  // Says how the server differs from the module's copies of its private structures, or returns
  // null. A module that differs is not loaded.
  const char* (*check)() = [] { return static_cast<const char*>(nullptr); };
};

inline constexpr char kEntrySymbol[] = "pgquorum_module_entry";

// Whether the present transaction has already run a statement. A module that is being attached has
// missed its events.
bool TransactionHasRun();

// The library to which pgquorum.so forwards an SQL function; null if the function is its own.
const char* LibraryOf(const char* symbol);

}  // namespace pgquorum::modules

// Each module has this once, in place of _PG_init: the core loads it, not PostgreSQL.
#define PGQUORUM_MODULE(...)                                                 \
  PGQUORUM_EXPORT const ::pgquorum::modules::Entry pgquorum_module_entry = { \
      ::pgquorum::kVersion, PG_MAJORVERSION_NUM, __VA_ARGS__}
