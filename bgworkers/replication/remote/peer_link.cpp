#include "bgworkers/replication/remote/peer_link.h"

extern "C" {
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
}

#include "pgcommon/guard.h"
#include "pgcommon/remote/conninfo.h"

namespace pgquorum::replication::server {

void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name) {
  link->Open({.conninfo = conninfo,
              .settings = pinned::kBetweenClusters,
              .application_name = application_name,
              .peer = "the other site"});
}

namespace {

// The other site may log the statement, but not its parameters.
char* AskWithSecrets(remote::Connection& link, const char* statement, ArrayType* secrets) {
  Datum* texts = nullptr;
  int count = 0;
  deconstruct_array(secrets, TEXTOID, -1, false, TYPALIGN_INT, &texts, nullptr, &count);
  auto* values = static_cast<const char**>(palloc(sizeof(char*) * static_cast<Size>(count)));
  for (int i = 0; i < count; ++i) {
    values[i] = TextDatumGetCString(texts[i]);
  }
  // A member of pgquorum_site gets this setting when it logs in.
  const char* is_superuser = link.Parameter("is_superuser");
  if (is_superuser != nullptr && strcmp(is_superuser, "on") == 0) {
    link.Execute("SET log_parameter_max_length = 0");
  }
  link.Send(statement, {values, static_cast<Size>(count)});
  return link.ExpectText();
}

}  // namespace

}  // namespace pgquorum::replication::server

// One statement at another site: what the SQL functions of this capability are made of.
PGQUORUM_FUNCTION(pgquorum_ask_site) {
  using namespace pgquorum;
  using namespace pgquorum::replication::server;
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("only a superuser may run statements at another site")));
  }
  char* conninfo = text_to_cstring(PG_GETARG_TEXT_PP(0));
  char* statement = text_to_cstring(PG_GETARG_TEXT_PP(1));
  // Static: an error leaves this frame by a jump, which may lose what a local variable had.
  static remote::Connection link;
  char* answer = nullptr;
  pg::Finally(
      [&] {
        OpenLink(&link, conninfo, "pgquorum");
        answer = PG_NARGS() > 2 ? AskWithSecrets(link, statement, PG_GETARG_ARRAYTYPE_P(2))
                                : link.AskForText(statement);
      },
      [] { link.Close(); });
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(cstring_to_text(answer));
}

// A URI in keyword form, to which more options can be appended. The error does not quote it, as it
// may contain a password.
PGQUORUM_FUNCTION(pgquorum_uri_as_keywords) {
  namespace remote = pgquorum::remote;
  const char* uri = text_to_cstring(PG_GETARG_TEXT_PP(0));
  if (!remote::IsValidConninfo(uri)) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("invalid connection URI"),
                    errhint("The form is postgresql://user:password@host:5432/database. "
                            "Percent-encode special characters.")));
  }
  PG_RETURN_TEXT_P(cstring_to_text(remote::FormatConninfo(remote::ParseConninfo(uri))));
}
