// Running a user's schema change at a site other than the one where it was issued.
#include "pgcommon/pg.h"

extern "C" {
#include "access/parallel.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
}

#include "extension/replication/ddl/replica_mode.h"
#include "bgworkers/replication/remote/peer_link.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/ask.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

// The server lets parallel workers take their leader's times, and asserts that they are some.
void SetStartTimes(TimestampTz transaction, TimestampTz statement) {
  int worker = ParallelWorkerNumber;
  ParallelWorkerNumber = 0;
  SetParallelStartTimestamps(transaction, statement);
  ParallelWorkerNumber = worker;
}

// Names and values take turns.
void TakeSettings(ArrayType* settings) {
  Datum* texts = nullptr;
  int count = 0;
  deconstruct_array(settings, TEXTOID, -1, false, TYPALIGN_INT, &texts, nullptr, &count);
  for (int i = 0; i + 1 < count; i += 2) {
    set_config_option(TextDatumGetCString(texts[i]), TextDatumGetCString(texts[i + 1]), PGC_USERSET,
                      PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
  }
}

}  // namespace

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_is_custom_setting) {
  const int flags = GetConfigOptionFlags(text_to_cstring(PG_GETARG_TEXT_PP(0)), true);
  PG_RETURN_BOOL((flags & GUC_CUSTOM_PLACEHOLDER) != 0);
}

// pgquorum_internal.run_as_issuer(role name, statement text, settings text[],
// transaction_start timestamptz, statement_start timestamptz)
PGQUORUM_FUNCTION(pgquorum_run_as_issuer) {
  using namespace pgquorum::replication::server;
  const char* statement = text_to_cstring(PG_GETARG_TEXT_PP(1));
  TimestampTz own_transaction = GetCurrentTransactionStartTimestamp();
  TimestampTz own_statement = GetCurrentStatementStartTimestamp();
  SavedUser caller = SwitchToRole(get_role_oid(NameStr(*PG_GETARG_NAME(0)), false));
  TakeSettings(PG_GETARG_ARRAYTYPE_P(2));
  SetStartTimes(PG_GETARG_TIMESTAMPTZ(3), PG_GETARG_TIMESTAMPTZ(4));  // for DEFAULT now()
  pgquorum::pg::RunSchemaChange(statement);
  SetStartTimes(own_transaction, own_statement);
  RestoreUser(caller);
  PG_RETURN_VOID();
}

// pgquorum_internal.run_outside_transaction(conninfo text, setup text, statement text). `setup`
// prepares the session at the other site and returns the role to run as.
PGQUORUM_FUNCTION(pgquorum_run_outside_transaction) {
  using namespace pgquorum::replication::server;
  static pgquorum::remote::Connection link;  // an error leaves this frame by a jump
  pgquorum::pg::Finally(
      [&] {
        OpenLink(&link, text_to_cstring(PG_GETARG_TEXT_PP(0)), "pgquorum");
        const char* role = link.AskForText(text_to_cstring(PG_GETARG_TEXT_PP(1)));
        link.Execute(psprintf("SET ROLE %s", quote_identifier(role == nullptr ? "" : role)));
        link.Execute(text_to_cstring(PG_GETARG_TEXT_PP(2)));
      },
      [] { link.Close(); });
  PG_RETURN_VOID();
}

// pgquorum_internal.as_replica(query text): its first value.
PGQUORUM_FUNCTION(pgquorum_as_replica) {
  const char* answer = nullptr;
  pgquorum::replication::server::AsReplica(
      [&] { answer = pgquorum::pg::AskAsSuperuser(text_to_cstring(PG_GETARG_TEXT_PP(0))); });
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(cstring_to_text(answer));
}
