#include "cli/backup/origin_configuration.h"

#include <algorithm>
#include <cstring>
#include <set>

#include "backup/text.h"
#include "base/storage/checked_file.h"
#include "cli/common/console.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cluster/failover/setting_names.h"
#include "cluster/policy/parameter_policy.h"
#include "cluster/upgrade/cluster_description.h"
#include "cluster/upgrade/inheritance.h"

namespace pgquorum::cli {
namespace {

using ParameterValues = std::map<std::string, std::string>;

constexpr char kDescriptionFile[] = "pgquorum.description";

// As `postgres --describe-config` names them.
constexpr std::string_view kQueryCategories[] = {"\tClient Connection Defaults", "\tQuery Tuning",
                                                 "\tVersion and Platform Compatibility",
                                                 "user\tResource Usage / Memory"};

Result<std::set<std::string>> QueryParameters(const Installation& installation) {
  Command describe;
  describe.argv = {installation.Program("postgres"), "--describe-config"};
  describe.environment = {{"LC_ALL", "C"}};
  const Result<Outcome> outcome = RunOrFail(describe, "list the server's parameters");
  if (!outcome.ok()) {
    return outcome.status();
  }
  std::set<std::string> names;
  for (std::string_view lines = outcome.value().out; !lines.empty();) {
    const std::string_view line = backup::TakeLine(lines);
    if (std::ranges::any_of(kQueryCategories, [line](std::string_view one) {
          return line.find(one) != std::string_view::npos;
        })) {
      names.insert(Lower(line.substr(0, line.find('\t'))));
    }
  }
  names.erase("lc_messages");  // its log is read
  return names;
}

// Of another extension, or of the application.
bool IsForeignParameter(const std::string& name) {
  return name.find('.') != std::string::npos && !name.starts_with("pgquorum") &&
         failover::FindSettingName(name) == nullptr;
}

Status AddAssignments(const fs::path& file, ParameterValues& values) {
  const Result<std::string> text = ReadConfigFile(file);
  for (const ConfigLine& line : ParseConfig(text.ok() ? text.value() : "")) {
    values[line.name] = line.value;
  }
  return text.status();
}

}  // namespace

Status InstallDescription(const fs::path& data, const backup::ClusterDescription& description) {
  std::string text;
  if (const auto found = description.records.find(parameters::kParameterSpace);
      found != description.records.end()) {
    for (const auto& [name, value] : found->second) {
      text += name + " = " +
              QuoteSetting(value.substr(std::min(value.size(), strlen(parameters::kValuePrefix)))) +
              "\n";
    }
  }
  const Status written = WriteFile(data / parameters::kParameterFile, text);
  return written.ok() ? WriteFile(data / kDescriptionFile, SealDescription(description)) : written;
}

Result<ParameterValues> OriginParameters(const fs::path& data) {
  const Result<ServerDirectory> directory = FindServerDirectory(data);
  const Result<Configuration> own =
      Configuration::Load(directory.ok() ? directory.value() : ServerDirectory{data, data});
  if (!own.ok()) {
    return own.status();
  }
  ParameterValues values;
  for (const Assignment& assignment : own.value().assignments) {
    values[assignment.line.name] = assignment.line.value;
  }
  const std::string auto_file = "postgresql.auto.conf";
  for (const std::string& name :
       {std::string(parameters::kParameterFile), auto_file + kAsideSuffix, auto_file}) {
    if (Status read = AddAssignments(data / name, values); !read.ok()) {
      return read;
    }
  }
  return values;
}

Result<ParameterValues> OriginSettings(const Installation& installation, const fs::path& data) {
  const Result<std::set<std::string>> wanted = QueryParameters(installation);
  Result<ParameterValues> values = wanted.ok() ? OriginParameters(data) : wanted.status();
  if (values.ok()) {
    std::erase_if(values.value(), [&](const auto& one) {
      return !wanted.value().contains(one.first) && !IsForeignParameter(one.first);
    });
    std::string& libraries = values.value()["shared_preload_libraries"];
    libraries = AddLibrary(libraries, "pgquorum");
  }
  return values;
}

Status InheritConfiguration(const fs::path& data, const fs::path& state, const std::string& node) {
  ParameterValues values;
  const Result<std::string> stored = ReadConfigFile(data / kDescriptionFile);
  if (Status read =
          stored.ok() ? AddAssignments(data / parameters::kParameterFile, values) : stored.status();
      !read.ok() || (stored.value().empty() && values.empty())) {
    return read;
  }
  backup::ClusterDescription description =
      backup::UnsealDescription(stored.value()).value_or(backup::ClusterDescription());
  // Every kind of copy has the file, and the administrator may have corrected it.
  for (auto& [name, value] : values) {
    value.insert(0, parameters::kValuePrefix);
  }
  description.records[parameters::kParameterSpace] = values;
  const upgrade::RestoredConfiguration restored = upgrade::ForRestoredCluster(description, node);
  if (!restored.left_out.empty()) {
    Warn("the new cluster does not take these over from its origin: " +
         JoinWords(restored.left_out, ", "));
  }
  return WriteFile(state / upgrade::kInheritedFile,
                   identity::WithChecksum(restored.former.Snapshot()));
}

Status NoteEncryptedBackups(const fs::path& data) {
  return WriteFile(data / "pgquorum.encrypted",
                   "The origin's backups were encrypted. See system.configure_backup().\n");
}

void RemoveDescription(const fs::path& data) {
  std::error_code error;
  fs::remove(data / kDescriptionFile, error);
}

}  // namespace pgquorum::cli
