#include "cli/backup/outside_configuration.h"

#include "base/storage/files.h"
#include "cli/common/console.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/setup/join_source.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

// Where the data directory `data` has the file `path` of the server in `origin`.
fs::path StoredPath(const fs::path& data, const fs::path& origin, const fs::path& path) {
  const fs::path inside = path.lexically_relative(origin);
  return inside.string().starts_with("../") ? data / kOutsideConfiguration / path.relative_path()
                                            : data / inside;
}

Status WriteWithParents(const fs::path& file, const std::string& text) {
  const Status made = MakePath(file.parent_path());
  return made.ok() ? WriteFile(file, text) : made;
}

std::string IndexOf(const fs::path& data, const SourceFiles& files) {
  std::string index;
  const auto add = [&index](const char* name, const fs::path& path) {
    index.append(name).append(" = ").append(QuoteSetting(path.string())).append("\n");
  };
  add("data_directory", data);
  add("config_file", files.config_file);
  add("hba_file", files.hba_file);
  add("ident_file", files.ident_file);
  for (const auto& [path, text] : files.settings) {
    add("config_file", path);
  }
  for (const auto& [path, text] : files.authentication) {
    add("hba_file", path);
  }
  return index;
}

// For a backup of 0.2.0 or of another tool: the files have their usual names.
std::string GuessIndex(const fs::path& data) {
  const fs::path stage = data / kOutsideConfiguration;
  SourceFiles files = {
      data / "postgresql.conf", data / "pg_hba.conf", data / "pg_ident.conf", {}, {}};
  std::error_code error;
  for (fs::recursive_directory_iterator entry(stage, error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry->is_regular_file(error)) {
      const fs::path path = "/" / entry->path().lexically_relative(stage);
      files.settings[path] = files.authentication[path] = "";
      for (fs::path* main : {&files.config_file, &files.hba_file, &files.ident_file}) {
        *main = main->filename() == path.filename() ? path : *main;
      }
    }
  }
  return IndexOf(data, files);
}

Result<SourceFiles> ReadIndexedFiles(const fs::path& data, const std::string& index) {
  SourceFiles files;
  fs::path origin;
  for (const ConfigLine& line : ParseConfig(index)) {
    const fs::path path = (fs::path("/") / line.value).lexically_normal();
    if (line.name == "data_directory") {
      origin = path;
      continue;
    }
    const Result<std::string> text = ReadConfigFile(StoredPath(data, origin, path));
    if (!text.ok()) {
      return text.status();
    }
    files.Add(line.name, path, text.value());
  }
  // Only now, or an included file would pass for a missing main one.
  for (auto* texts : {&files.settings, &files.authentication}) {
    std::erase_if(*texts,
                  [&](const auto& file) { return !Exists(StoredPath(data, origin, file.first)); });
  }
  return files;
}

// The data directory's own pg_hba.conf may be one that the origin never used.
void WarnOfOtherRules(const fs::path& data, const SourceFiles& guessed) {
  const Result<Configuration> configuration = Configuration::Load({data, data});
  const auto named = configuration.ok() ? configuration.value().Value("hba_file") : std::nullopt;
  if (named && *named != guessed.hba_file) {
    Warn("the origin's hba_file was " + *named +
         "; this copy uses its own pg_hba.conf, so check the rules there");
  }
}

// In Debian's layout, pgquorum's block names the node's own file by its full path.
std::string IncludeOwnNodeFile(std::string text) {
  for (const ConfigLine& line : ParseConfig(text)) {
    if (line.in_block && line.is_include() &&
        fs::path(line.value).filename() == identity::kNodeConfigFile) {
      text =
          ReplaceLine(text, line.number, line.name + " " + QuoteSetting(identity::kNodeConfigFile));
    }
  }
  return text;
}

}  // namespace

Status StageOutsideConfiguration(const std::string& conninfo, const fs::path& data) {
  const fs::path stage = data / kOutsideConfiguration;
  Result<Connection> connection = Connection::Open(conninfo);
  // A broken include must not cost the backup of the data, which then has the earlier copy.
  std::optional<SourceFiles> files =
      connection.ok() ? FetchFiles(connection.value()) : std::nullopt;
  if (!files) {
    return connection.status();
  }
  RemoveQuietly(stage, true);
  Status status = WriteWithParents(stage / kConfigurationIndex, IndexOf(data, *files));
  files->settings.merge(files->authentication);
  for (const auto& [path, text] : files->settings) {
    if (const fs::path copy = StoredPath(data, data, path); status.ok() && copy != path) {
      status = WriteWithParents(copy, text);
    }
  }
  return status;
}

Status LocalizeConfiguration(const fs::path& data) {
  const fs::path stage = data / kOutsideConfiguration;
  const Result<std::string> index = ReadConfigFile(stage / kConfigurationIndex);
  const Result<SourceFiles> files =
      index.ok() ? ReadIndexedFiles(data, index.value().empty() ? GuessIndex(data) : index.value())
                 : index.status();
  if (!files.ok()) {
    return files.status();
  }
  if (index.value().empty()) {
    WarnOfOtherRules(data, files.value());
  }
  const CarriedFiles carried = CarryConfiguration(files.value(), [&](const fs::path& path) {
    return index.value().empty() && !Exists(stage / path.relative_path()) && Exists(path);
  });
  Status status = RemoveFileLocations(data / "postgresql.auto.conf");
  for (const fs::path& name : carried.directories) {
    status = status.ok() ? MakePath(data / name) : status;
  }
  for (const auto& [name, text] : carried.files) {
    status = status.ok() ? WriteWithParents(data / name, IncludeOwnNodeFile(text)) : status;
  }
  // A later backup by another tool would take the folder for its own.
  std::error_code error;
  fs::remove(stage / kConfigurationIndex, error);
  if (!fs::remove(stage, error) && Exists(stage)) {
    RemoveQuietly(data / kRestoredConfiguration, true);
    fs::rename(stage, data / kRestoredConfiguration, error);
  }
  return status.ok() ? identity::SyncDirectory(data) : status;
}

}  // namespace pgquorum::cli
