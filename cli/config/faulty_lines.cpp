#include "cli/config/faulty_lines.h"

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
  for (const Assignment& assignment : configuration.value().assignments) {
    lines.Check(assignment.line.spelling,
                assignment.file.string() + ":" + std::to_string(assignment.line.number));
  }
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
