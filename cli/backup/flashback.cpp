// A restored copy that answers queries until the consensus worker ends this process.
#include "cli/common/await.h"
#include "cli/backup/recovery.h"
#include "cli/backup/work.h"
#include "cli/common/console.h"
#include "backup/text.h"

namespace pgquorum::cli {

namespace {

// They would show today's rows.
Status DisableForeignTables(const SingleUser& server) {
  const Result<std::vector<std::string>> databases =
      server.Query("template0",
                   "SELECT encode(convert_to(datname, 'SQL_ASCII'), 'hex') FROM pg_database "
                   "WHERE datallowconn AND datconnlimit <> -2");
  Status status = databases.status();
  for (std::size_t i = 0; status.ok() && i < databases.value().size(); ++i) {
    const std::string& hex = databases.value()[i];
    std::string name;
    for (std::size_t at = 0; at < hex.size(); at += 2) {
      name += static_cast<char>(backup::ParseUnsigned(hex.substr(at, 2), 16).value_or(0));
    }
    status = server.Run(name, {"UPDATE pg_foreign_data_wrapper SET fdwhandler = 0"});
  }
  return status;
}

}  // namespace

Status ServeFlashback(const Work& work) {
  work.Progress("planning");
  const Result<backup::Target> target = backup::ParseTarget(work.order.target);
  const Result<backup::RecoveryPlan> plan =
      target.ok() ? PlanRecovery(work.installation, work.repository, target.value())
                  : target.status();
  AuxiliaryServer server(work.installation, work.copy(), work.repository.scratch());
  Status status = plan.ok() ? work.RecoverCopy(plan.value(), server) : plan.status();
  const std::string role = backup::kFlashbackRole;
  if (status.ok()) {
    status = server.single_user().Run(
        "template0", {"CREATE ROLE " + role + " LOGIN BYPASSRLS IN ROLE pg_read_all_data",
                      "DO 'DECLARE d name; BEGIN FOR d IN SELECT datname FROM pg_database LOOP "
                      "EXECUTE format(''GRANT CONNECT ON DATABASE %I TO " +
                          role + "'', d); END LOOP; END'"});
  }
  status = status.ok() ? DisableForeignTables(server.single_user()) : status;
  status = status.ok() ? server.Start({{"fsync", "off"}}, {}, Status::Ok) : status;
  if (!status.ok()) {
    return status;
  }
  work.report.recovered_to = plan.value().description;
  work.report.result = server.socket_directory();
  work.Progress(backup::kFlashbackReady, 100);
  while (server.Runs() && !WasInterrupted()) {
    Pause(std::chrono::milliseconds(200));
  }
  return SystemError("the flashback server has stopped");
}

}  // namespace pgquorum::cli
