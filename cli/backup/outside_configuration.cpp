#include "cli/backup/outside_configuration.h"

#include "cli/common/console.h"
#include "cli/setup/join_source.h"

namespace pgquorum::cli {

Status StageOutsideConfiguration(const std::string& conninfo, const fs::path& data) {
  const fs::path stage = data / kOutsideConfiguration;
  RemoveQuietly(stage, true);
  Result<Connection> connection = Connection::Open(conninfo);
  if (!connection.ok()) {
    return connection.status();
  }
  // A broken include must not cost the backup of the data.
  SourceFiles files = FetchFiles(connection.value()).value_or(SourceFiles());
  files.settings.merge(files.authentication);
  for (const auto& [path, text] : files.settings) {
    if (!path.lexically_relative(data).string().starts_with("../")) {
      continue;
    }
    const fs::path copy = stage / path.relative_path();
    std::error_code error;
    fs::create_directories(copy.parent_path(), error);  // the write reports a failure
    if (Status written = WriteFile(copy, text); !written.ok()) {
      return written;
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::cli
