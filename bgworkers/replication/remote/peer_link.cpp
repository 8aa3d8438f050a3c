#include "bgworkers/replication/remote/peer_link.h"

#include <sys/stat.h>

#include <cinttypes>

extern "C" {
#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/fd.h"
#include "utils/array.h"
#include "utils/builtins.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "pgcommon/commit_notes.h"
#include "pgcommon/guard.h"
#include "pgcommon/remote/conninfo.h"

namespace pgquorum::replication::server {

namespace {

// Tells this database from its copies, as nothing in the data could. A change, as by a reboot or a
// failover, costs only a connection back from the other sites.
const char* SiteServerId() {
  char machine[37] = {};  // the clone of a machine has the same inodes
  if (FILE* file = AllocateFile("/proc/sys/kernel/random/boot_id", "r")) {
    machine[fread(machine, 1, sizeof(machine) - 1, file)] = '\0';
    FreeFile(file);
  }
  struct stat directory = {};
  if (stat(".", &directory) != 0) {
    ereport(ERROR,
            (errcode_for_file_access(), errmsg("could not stat directory \"%s\": %m", DataDir)));
  }
  return psprintf("%s/%" PRIu64 "/%" PRIu64 "/%d/%u", machine, uint64_t{directory.st_dev},
                  uint64_t{directory.st_ino}, PostPortNumber, MyDatabaseId);
}

void GreetSite(remote::Connection* link, uint16_t own_site) {
  // Release 0.2.0 lacks the function.
  if (link->AskForText("SELECT pg_catalog.to_regproc('pgquorum_internal.site_hello')") != nullptr) {
    link->AskForText(psprintf("SELECT pgquorum_internal.site_hello(%u, %s)", own_site,
                              quote_literal_cstr(SiteServerId())));
  }
}

}  // namespace

void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name,
              uint16_t own_site) {
  pg::BeforeEscape();
  link->Open({.conninfo = conninfo,
              .settings = pinned::kBetweenClusters,
              .application_name = application_name,
              .peer = "the other site"});
  if (own_site == 0 || RecoveryInProgress()) {  // a standby only reads
    return;
  }
  // Sessions use open links again, so a refused one must not stay open.
  volatile bool accepted = false;
  pg::Finally(
      [&] {
        GreetSite(link, own_site);
        accepted = true;
      },
      [&] {
        if (!accepted) {
          link->Close();
        }
      });
}

void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name) {
  OpenLink(link, conninfo, application_name, FactsOfGroup().own_site);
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

Datum AskAsSite(FunctionCallInfo fcinfo, uint16_t own_site) {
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
        OpenLink(&link, conninfo, "pgquorum", own_site);
        answer = PG_NARGS() > 2 ? AskWithSecrets(link, statement, PG_GETARG_ARRAYTYPE_P(2))
                                : link.AskForText(statement);
      },
      [] { link.Close(); });
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(cstring_to_text(answer));
}

}  // namespace

// One statement at another site: what the SQL functions of this capability are made of.
PGQUORUM_FUNCTION(pgquorum_ask_site) {
  return AskAsSite(fcinfo, FactsOfGroup().own_site);
}

PGQUORUM_FUNCTION(pgquorum_probe_site) {
  return AskAsSite(fcinfo, 0);
}

PGQUORUM_FUNCTION(pgquorum_site_server_id) {
  static_cast<void>(fcinfo);
  PG_RETURN_TEXT_P(cstring_to_text(SiteServerId()));
}

}  // namespace pgquorum::replication::server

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
