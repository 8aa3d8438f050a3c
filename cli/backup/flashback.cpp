// A restored copy that answers queries until the consensus worker ends this process.
#include "cli/common/await.h"
#include "cli/backup/recovery.h"
#include "cli/backup/work.h"
#include "cli/common/console.h"

namespace pgquorum::cli {

namespace {

// The reader sees every catalog, so the copy must have no password that is still good. Nor does it
// have foreign tables, which would show today's rows.
Status PrepareDatabases(const AuxiliaryServer& server) {
  // Without the extension, a schema of that name is a user's, and so are its triggers and rules.
  const std::string is_ours =
      "relnamespace = to_regnamespace('pgquorum_internal') AND "
      "EXISTS (SELECT FROM pg_extension WHERE extname = 'pgquorum')";
  return server.RunInEachDatabase(
      {"SET session_replication_role = replica", "UPDATE pg_user_mapping SET umoptions = NULL",
       "DO $$DECLARE c record; BEGIN FOR c IN SELECT attrelid::regclass, attname FROM pg_attribute "
       "JOIN pg_class t ON t.oid = attrelid WHERE " +
           is_ours +
           " AND relkind = 'r' AND attname ~ 'conninfo$' LOOP "
           "EXECUTE format('UPDATE %s SET %I = %L', c.attrelid, c.attname, ''); END LOOP; END$$",
       "DELETE FROM pg_statistic USING pg_class t WHERE t.oid = starelid AND (" + is_ours +
           " OR t.oid = ANY ('{pg_authid, pg_subscription, pg_user_mapping}'::regclass[]))",
       "UPDATE pg_foreign_data_wrapper SET fdwhandler = 0"});
}

// Removes the passwords of these too, and creates and admits the reader.
Status PrepareSharedCatalogs(const AuxiliaryServer& server) {
  const std::string role = backup::kFlashbackRole;
  return server.single_user().Run(
      "template0", {"UPDATE pg_authid SET rolpassword = NULL WHERE rolpassword IS NOT NULL",
                    "UPDATE pg_subscription SET subconninfo = '' WHERE subconninfo <> ''",
                    "UPDATE pg_database SET datconnlimit = -1 WHERE datconnlimit = 0",
                    "CREATE ROLE " + role + " LOGIN BYPASSRLS IN ROLE pg_read_all_data",
                    "DO 'DECLARE d name; BEGIN FOR d IN SELECT datname FROM pg_database LOOP "
                    "EXECUTE format(''GRANT CONNECT ON DATABASE %I TO " +
                        role + "'', d); END LOOP; END'"});
}

}  // namespace

Status ServeFlashback(const Work& work) {
  work.Progress("planning");
  const Result<backup::Target> target = backup::ParseTarget(work.order.target);
  Result<Recovery> recovery =
      target.ok() ? Recovery::Plan(work.installation, work.repository, target.value())
                  : target.status();
  AuxiliaryServer server(work.installation, work.copy(), work.repository.scratch());
  Status status = recovery.ok() ? work.RecoverCopy(recovery.value(), server) : recovery.status();
  status = status.ok() ? PrepareSharedCatalogs(server) : status;
  status = status.ok() ? PrepareDatabases(server) : status;
  // pg_read_all_data does not cover large objects.
  status = status.ok() ? server.Serve({{"lo_compat_privileges", "on"}}) : status;
  if (!status.ok()) {
    return status;
  }
  work.report.recovered_to = recovery.value().plan().description;
  work.report.unchanged_until_us = recovery.value().plan().unchanged_until_us;
  work.report.result = server.socket_directory();
  status = work.Announce(backup::kFlashbackReady, 100);
  if (!status.ok()) {
    return status;
  }
  while (server.Runs() && !WasInterrupted()) {
    Pause(std::chrono::milliseconds(200));
  }
  return SystemError("the flashback server has stopped");
}

}  // namespace pgquorum::cli
