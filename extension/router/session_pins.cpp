#include "extension/router/session_pins.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "commands/sequence.h"
#include "utils/memutils.h"
}

#include "extension/hooks/events.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::router::server {
namespace {

// The temporary schema outlives its objects. Everything is qualified: search_path is the client's.
constexpr char kFindObjects[] = R"(
SELECT CASE
  WHEN EXISTS (SELECT FROM pg_catalog.pg_listening_channels()) THEN 'LISTEN'
  WHEN EXISTS (SELECT FROM pg_catalog.pg_prepared_statement() WHERE from_sql) THEN 'PREPARE'
  WHEN EXISTS (SELECT FROM pg_catalog.pg_cursor()) THEN 'a cursor WITH HOLD'
  WHEN EXISTS (SELECT FROM pg_catalog.pg_depend
               WHERE refclassid OPERATOR(pg_catalog.=) 'pg_catalog.pg_namespace'::pg_catalog.regclass
                 AND refobjid OPERATOR(pg_catalog.=) pg_catalog.pg_my_temp_schema()) THEN 'a temporary object'
END)";

const char* g_lasting_pin = nullptr;
char g_object_pin[64] = "";
bool g_recheck = false;
bool g_used_sequences = false;
bool g_searching = false;

void FindObjects() {
  const char* found = pg::QueryAsSuperuser(kFindObjects);
  strlcpy(g_object_pin, found == nullptr ? "" : found, sizeof g_object_pin);
}

}  // namespace

bool TryInOwnTransaction(void (*work)()) {
  MemoryContext caller = CurrentMemoryContext;
  const ErrorData* error = pg::Catch([work] {
    StartTransactionCommand();
    XactIsoLevel = XACT_READ_COMMITTED;
    work();
    CommitTransactionCommand();
  });
  if (error != nullptr) {
    AbortCurrentTransaction();
  }
  MemoryContextSwitchTo(caller);
  return error == nullptr;
}

bool IsSearchingPins() {
  return g_searching;
}

const char* PinReason() {
  if (g_recheck) {
    g_searching = true;
    g_recheck = !TryInOwnTransaction(FindObjects);
    g_searching = false;
    if (g_recheck) {
      strlcpy(g_object_pin, "state that could not be checked", sizeof g_object_pin);
    }
  }
  if (g_lasting_pin != nullptr) {
    return g_lasting_pin;
  }
  if (g_object_pin[0] != '\0') {
    return g_object_pin;
  }
  return compat::HoldsSharedLockTableEntry() ? "an advisory lock" : nullptr;
}

void PinForGood(const char* reason) {
  g_lasting_pin = reason;
}

void RecheckPins() {
  g_recheck = true;
}

bool UsedSequences() {
  return g_used_sequences;
}

void NoteSequenceUse() {
  g_used_sequences = true;
}

void ForgetSequences() {
  ResetSequenceCaches();
  hooks::Notify<&hooks::Handlers::discard_sequences>();
  g_used_sequences = false;
}

}  // namespace pgquorum::router::server
