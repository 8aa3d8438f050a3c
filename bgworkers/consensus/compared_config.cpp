#include "bgworkers/consensus/compared_config.h"

#include <algorithm>

#include "bgworkers/consensus/postgres/postgres_auth_files.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/member_rules.h"
#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"
#include "router/control.h"
#include "transport/sha256.h"

extern "C" {
#include "utils/builtins.h"
}

namespace pgquorum::consensus {
namespace {

Result<std::vector<drift::Value>> ComparedRules(const std::string& file,
                                                const std::vector<std::string>& managed) {
  const Result<std::vector<hba::Rule>> rules = ReadAuthRules(file, file);
  if (!rules.ok()) {
    return rules.status();
  }
  std::vector<drift::Value> values;
  for (const hba::Rule& rule : rules.value()) {
    const std::string whole = hba::Spell(rule);
    const std::string shown = hba::SpellWithoutSecrets(rule);
    if (std::ranges::count(managed, whole) == 0) {
      values.push_back({shown, shown == whole ? "" : transport::Sha256Hex(whole)});
    }
  }
  return values;
}

// A running process keeps the value that it started with; new sessions get that of the files.
std::string ValueForNewSessions(const config_generic& setting, const ConfigLine* line) {
  if (setting.vartype == PGC_BOOL) {
    bool on = reinterpret_cast<const config_bool&>(setting).boot_val;
    if (line != nullptr) {
      parse_bool(line->value.c_str(), &on);
    }
    return on ? "on" : "off";
  }
  return line != nullptr ? line->value : "";
}

// As in an archive_command. The state directory's name may begin with the data directory's.
std::string WithoutOwnPaths(std::string value) {
  const std::pair<std::string_view, std::string_view> paths[] = {
      {shmem::Attach()->boot.state_directory.view(), "$STATE"}, {DataDir, "$PGDATA"}};
  for (const auto& [path, name] : paths) {
    for (std::size_t at = 0; !path.empty() && (at = value.find(path, at)) != std::string::npos;
         at += name.size()) {
      value.replace(at, path.size(), name);
    }
  }
  return value;
}

drift::Parameter ComparedParameter(const std::string& name, const config_generic& setting,
                                   const ConfigLine* line) {
  const bool per_session = setting.source != PGC_S_ARGV &&
                           (setting.context == PGC_BACKEND || setting.context == PGC_SU_BACKEND);
  const std::string value = WithoutOwnPaths(per_session ? ValueForNewSessions(setting, line)
                                                        : SettingInForce(setting.name));
  const bool secret =
      setting.vartype == PGC_STRING && !value.empty() && drift::MayHoldSecret(name, value);
  drift::Parameter parameter;
  parameter.value =
      secret ? drift::Value{"********", transport::Sha256Hex(value)} : drift::Value{value, ""};
  parameter.is_default =
      line == nullptr && setting.source != PGC_S_FILE && setting.source != PGC_S_ARGV;
  parameter.managed = line != nullptr && line->file == identity::kNodeConfigFile;
  // pg_settings does not list the second kind, which includes names that no library defines.
  parameter.restricted = (setting.flags & (GUC_SUPERUSER_ONLY | GUC_NO_SHOW_ALL)) != 0;
  return parameter;
}

}  // namespace

Result<drift::NodeConfig> ReadNodeConfig() {
  auto hba = ComparedRules(HbaFile(), identity::MemberHbaLines(router::kRouterUser));
  auto ident = ComparedRules(IdentFile(), identity::MemberIdentLines(router::kRouterUser));
  if (!hba.ok() || !ident.ok()) {
    return hba.ok() ? ident.status() : hba.status();
  }
  drift::NodeConfig config{{}, std::move(hba).value(), std::move(ident).value()};
  const ConfigFiles files = ReadConfigFiles();
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    const std::string name = LowerCase(settings[i]->name);
    if (settings[i]->context != PGC_INTERNAL && drift::IsCompared(name)) {
      config.parameters[name] = ComparedParameter(name, *settings[i], files.Find(name));
    }
  }
  return config;
}

}  // namespace pgquorum::consensus
