#include "cli/upgrade/carried_settings.h"

#include "backup/repository.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/setup/join_source.h"
#include "cli/setup/setup_checks.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::cli {
namespace {

bool IsObsolete(const SetupPlan& plan, const std::string& name) {
  return name.find('.') == std::string::npos && !KnowsParameter(plan.installation, name);
}

std::string WithoutObsolete(std::string text, const fs::path& file, const SetupPlan& plan) {
  for (const ConfigLine& line : ParseConfig(text)) {
    if (!line.is_include() && IsObsolete(plan, line.name)) {
      Warn(file.filename().string() + ": the new version has no parameter " + line.name +
           "; it is left out");
      text = CommentOutLine(text, line.number);
    }
  }
  return text;
}

Status CarryFile(const fs::path& from, const fs::path& to) {
  if (!Exists(from)) {
    return Status::Ok();
  }
  Status status = MakePath(to.parent_path().parent_path());
  status = status.ok() ? identity::MakeDirectory(to.parent_path()) : status;
  return status.ok() ? CopyTree(from, to) : status;
}

Status CarryLocalFiles(const OldNode& old, const SetupPlan& plan) {
  Status status;
  for (const char* name : {"postgresql.auto.conf", "pgquorum.parameters.conf"}) {
    const Result<std::string> text =
        status.ok() ? ReadConfigFile(old.directory.data / name) : status;
    status = text.ok() ? WriteFile(plan.data / name, WithoutObsolete(text.value(), name, plan))
                       : text.status();
  }
  for (const char* name : {"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file",
                           "ssl_crl_dir", "ssl_dh_params_file"}) {
    if (const fs::path file = old.Setting(name);
        status.ok() && !file.empty() && file.is_relative() && *file.begin() != "..") {
      status = CarryFile(old.directory.data / file, plan.data / file);
    }
  }
  for (const fs::path folder : {backup::kBackupDirectory, backup::kSecondDirectory}) {
    for (const char* name : {backup::kPassphraseFile, backup::kS3KeyFile, backup::kS3SecretFile}) {
      status = status.ok() ? CarryFile(old.node.state / folder / name, plan.state / folder / name)
                           : status;
    }
  }
  return status;
}

// That file is read last, and would win over --set until the cluster writes it anew.
Status YieldToGivenSettings(const SetupPlan& plan) {
  const fs::path file = plan.data / "pgquorum.parameters.conf";
  Result<std::string> text = ReadConfigFile(file);
  if (!text.ok()) {
    return text.status();
  }
  for (const auto& [name, value] : plan.config.settings) {
    RemoveSetting(text.value(), name);
  }
  return WriteFile(file, text.value());
}

}  // namespace

Result<ServerDirectory> CarrySettings(const OldNode& old, SourceFiles files, const SetupPlan& plan,
                                      UndoLog& undo) {
  for (auto& [file, text] : files.settings) {
    text = WithoutObsolete(text, file, plan);
  }
  Status status = CarryLocalFiles(old, plan);
  status = status.ok() ? YieldToGivenSettings(plan) : status;
  const Result<ServerDirectory> directory =
      status.ok() ? InstallConfiguration(plan.data, {{}, files}, undo) : status;
  const Result<FileEdits> edits =
      directory.ok() ? PlanConfiguration(directory.value(), plan.config) : directory.status();
  status = edits.ok() ? WriteConfiguration(edits.value(), undo) : edits.status();
  status = status.ok() ? WriteFile(plan.data / identity::kNodeConfigFile,
                                   "include_if_exists 'pgquorum.parameters.conf'\n")
                       : status;
  status = status.ok() ? CheckConfiguration(plan.installation, directory.value()) : status;
  return status.ok() ? directory : status;
}

Status AdaptClusterParameters(failover::ClusterState& cluster, const SetupPlan& plan) {
  const failover::RecordStore::Space before =
      cluster.records().InSpace(parameters::kParameterSpace);
  for (const auto& [name, record] : before) {
    failover::PutRecord put{
        parameters::kParameterSpace, name, IsObsolete(plan, name) ? "" : record.value, {}, {}};
    for (const auto& [given, value] : plan.config.settings) {
      put.value = given == name ? parameters::kValuePrefix + value : put.value;
    }
    if (Status s = cluster.Apply(cluster.applied_index() + 1, put).status; !s.ok()) {
      return s;
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::cli
