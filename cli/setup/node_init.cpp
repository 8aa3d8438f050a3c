// pgquorum node init: makes a data directory, new or existing, the first node of a cluster.
#include "transport/pki.h"
#include "cli/backup/origin_configuration.h"
#include "cli/setup/adoption.h"
#include "cli/common/console.h"
#include "cli/setup/node_config.h"
#include "cli/setup/node_setup.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/setup_database.h"
#include "cli/setup/setup_directories.h"

namespace pgquorum::cli {
namespace {

// A server that has passed every check, and what will change in its files.
struct Adoption {
  ExistingServer server;
  FileEdits edits;
};

Result<Adoption> PlanAdoption(const InitOptions& options, SetupPlan& plan, bool running) {
  const Result<ExistingServer> server = OpenExistingServer(plan.installation, plan.data);
  Status status = server.ok() ? CheckIsPrimary(server.value(), running) : server.status();
  if (status.ok()) {
    status = CheckUnloggedTables(plan.installation, server.value(), options.empty_unlogged_tables,
                                 !options.dry_run);
  }
  if (!status.ok()) {
    return status;
  }
  plan.node.system_identifier = server.value().control.system_identifier;
  plan.config.checksums = server.value().control.checksums;
  const Result<FileEdits> edits = PlanConfiguration(server.value().directory, plan.config);
  return edits.ok() ? Result<Adoption>({server.value(), edits.value()}) : edits.status();
}

Status Adopt(const SetupPlan& plan, const Adoption& adoption, UndoLog& undo) {
  const Status written = WriteConfiguration(adoption.edits, undo);
  const ExistingServer& server = adoption.server;
  return written.ok() ? PrepareAdoptedDatabase(
                            {plan.installation, server.directory, server.control.limits}, undo)
                      : written;
}

Status Build(SetupPlan& plan, const std::optional<Adoption>& adoption, UndoLog& undo) {
  Status status = CreateDirectories(plan, undo);
  if (status.ok()) {
    status = transport::CreateClusterPki(plan.state / identity::kPkiDirectory,
                                         plan.node.cluster_name, plan.node.cluster_id,
                                         plan.node.node_name, plan.node.listen.host);
  }
  if (status.ok()) {
    status = adoption ? Adopt(plan, *adoption, undo) : CreateServer(plan, {}, undo);
  }
  status = status.ok() ? InheritConfiguration(plan.data, plan.state, plan.node.node_name) : status;
  return status.ok() ? MakeMember(plan, undo) : status;
}

void SayWhatIsCreated() {
  Say("  role " + std::string(kReplicatorRole) +
      " (replication, no superuser) and extension pgquorum in database " + kServiceDatabase);
}

Status FinishDryRun(SetupPlan& plan, bool running) {
  if (!plan.adopting) {
    Say("would create data directory " + plan.data.string());
    plan.config.checksums = true;
    if (Status s = PlanConfiguration({plan.data, plan.data}, plan.config).status(); !s.ok()) {
      return s;
    }
  }
  SayWhatIsCreated();
  Say(std::string("dry run: all checks passed, and nothing was changed") +
      (running ? "; stop the server before the real run" : ""));
  return Status::Ok();
}

}  // namespace

Status NodeInit(const InitOptions& options) {
  Result<SetupPlan> planned = PlanFirstNode(options, options.cluster);
  if (!planned.ok()) {
    return planned.status();
  }
  SetupPlan& plan = planned.value();
  const std::optional<RunningServer> running = FindRunningServer(plan.data);
  Status status = CheckMachine(plan, running ? running->port : 0);
  if (status.ok() && !options.dry_run) {
    status = CheckStopped(plan.data);
  }
  if (!status.ok()) {
    return status;
  }
  std::optional<Adoption> adoption;
  if (plan.adopting) {
    Result<Adoption> checked = PlanAdoption(options, plan, running.has_value());
    if (!checked.ok()) {
      return checked.status();
    }
    adoption = std::move(checked).value();
  }
  if (options.dry_run) {
    return FinishDryRun(plan, running.has_value());
  }
  UndoLog undo;
  if (Status s = undo.Finish(Build(plan, adoption, undo)); !s.ok()) {
    return s;
  }
  RemoveDescription(plan.data);
  SayWhatIsCreated();
  Say("node " + options.node_id + " is the first of cluster " + options.cluster +
      "; start it with: pgquorum node start --data " + plan.data.string());
  return Status::Ok();
}

}  // namespace pgquorum::cli
