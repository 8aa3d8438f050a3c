#include "cli/config/faulty_lines.h"

#include "base/managed_block.h"
#include "cli/common/console.h"
#include "cli/config/configuration.h"
#include "cli/text/display.h"
#include "cluster/failover/setting_names.h"

namespace pgquorum::cli {

void FaultyLines::Check(const std::string& name, const std::string& place) {
  if (const auto fault = failover::CheckFileLine(Lower(name), place.substr(0, place.rfind(':')))) {
    (fault->prevents_start ? fatal : ignored)
        .push_back(place + ": \"" + name + "\" " +
                   (fault->prevents_start ? "is not allowed in a file. " : "has no effect. ") +
                   fault->advice);
  }
}

Result<FaultyLines> FindFaultyLines(const ServerDirectory& directory) {
  const Result<Configuration> configuration = Configuration::Load(directory);
  if (!configuration.ok()) {
    return configuration.status();
  }
  FaultyLines lines;
  std::vector<managed_block::Line> all;
  for (const auto& [file, line, from_auto_conf] : configuration.value().assignments) {
    all.push_back(
        {line.name, line.value, file.string() + ":" + std::to_string(line.number), line.in_block});
    lines.Check(line.spelling, all.back().place);
  }
  const Result<std::string> text = ReadConfigFile(directory.config / "postgresql.conf");
  lines.overridden = managed_block::OverriddenLines(all, text.ok() ? text.value() : "");
  return lines;
}

Status CheckNoFatalLines(const ServerDirectory& directory) {
  const Result<FaultyLines> lines = FindFaultyLines(directory);
  return !lines.ok() || lines.value().fatal.empty()
             ? Status::Ok()
             : WrongState("PostgreSQL does not start with this configuration")
                   .WithDetail(JoinWords(lines.value().fatal, "\n"));
}

}  // namespace pgquorum::cli
