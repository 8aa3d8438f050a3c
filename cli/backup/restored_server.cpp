#include "cli/backup/restored_server.h"

#include "cli/backup/outside_configuration.h"
#include "cli/common/console.h"
#include "cli/node/inert_copy.h"
#include "cli/node/node_detach.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

// A backup file has nothing from outside of the data directory.
Status AddMissingConfiguration(const Installation& installation, const fs::path& data) {
  if (const Result<ServerDirectory> found = FindServerDirectory(data);
      found.ok() && found.value().separate_config()) {
    return Status::Ok();
  }
  const Result<ControlData> control = ReadControlData(installation, data);
  if (!control.ok()) {
    return control.status();
  }
  std::string settings = "shared_preload_libraries = 'pgquorum'\n";
  for (const auto& [name, value] : control.value().limits) {
    settings += name + " = " + std::to_string(value) + "\n";
  }
  for (const auto& [name, value] : WalSizeSettings(control.value())) {
    settings.append(name).append(" = ").append(value).append("\n");
  }
  settings += control.value().commit_timestamps ? "track_commit_timestamp = on\n" : "";
  const std::map<std::string, std::string> defaults = {{"postgresql.conf", settings},
                                                       {"pg_hba.conf", "local all all peer\n"},
                                                       {"pg_ident.conf", ""}};
  Status status;
  for (const auto& [name, text] : defaults) {
    if (status.ok() && !Exists(data / name)) {
      Warn("the backup has no " + name + ": add your lines to the new one");
      status = WriteFile(data / name, text);
    }
  }
  return status;
}

// Subscriptions are in the catalog, so no setting could keep them off for good.
Status PrepareCatalog(const SingleUser& server) {
  const Result<std::vector<std::string>> warnings = server.Query(
      "template0",
      "SELECT format('subscription %I is disabled, so that this copy does not take its origin''s "
      "changes', subname) FROM pg_subscription WHERE subenabled "
      "UNION ALL SELECT format('DROP DATABASE %I had begun at the target; to get the database, "
      "restore to a time before that', datname) FROM pg_database WHERE datconnlimit = -2");
  if (!warnings.ok() || warnings.value().empty()) {
    return warnings.status();
  }
  for (const std::string& warning : warnings.value()) {
    Warn(warning);
  }
  return server.Run("template0", {"UPDATE pg_subscription SET subenabled = false"});
}

}  // namespace

Status MakeOrdinaryServer(const AuxiliaryServer& server, const RecoveryPlace& place) {
  const fs::path& data = place.data;
  if (Exists(data / kRestoredConfiguration)) {
    Warn(
        "the configuration from outside the data directory is inside it now; the original files "
        "are in " +
        (data / kRestoredConfiguration).string());
  }
  Status status = PrepareCatalog(server.single_user());
  status = status.ok() ? RestoreNodeFiles(data) : status;
  status = status.ok() ? AddMissingConfiguration(server.installation(), data) : status;
  status = status.ok() ? SwitchOffOutwardWork(data) : status;
  if (status.ok() && server.has_fusion()) {
    Say("the fusion tables are in " + place.fusion_storage.string());
    status = OverrideSetting(data, "pgquorum.fusion_storage", place.fusion_storage);
  }
  // Last: until then a member's start guard keeps the copy from starting.
  return status.ok() && Exists(data / identity::kMarkerFile) ? DetachCopy(data) : status;
}

Status CheckRestoredConfiguration(const Installation& installation, const fs::path& data) {
  const Result<ServerDirectory> directory = FindServerDirectory(data);
  if (!directory.ok()) {
    return directory.status();
  }
  Command check;
  check.argv = {installation.Program("postgres"), "-C", "port", "-D", directory.value().config};
  return RunOrFail(check, "read the restored configuration").status();
}

}  // namespace pgquorum::cli
