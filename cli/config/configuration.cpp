#include "cli/config/configuration.h"

#include <algorithm>
#include <system_error>

#include "cli/common/console.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

constexpr int kMaxIncludeDepth = 10;  // as in the server
constexpr std::size_t kMaxFileBytes = std::size_t{16} << 20;

Result<std::vector<fs::path>> IncludedFiles(const fs::path& file, const ConfigLine& line) {
  const fs::path target = (file.parent_path() / line.value).lexically_normal();
  std::vector<fs::path> files;
  std::error_code error;
  if (line.name == "include_dir") {
    for (const auto& entry : fs::directory_iterator(target, error)) {
      std::error_code ignored;
      if (entry.path().extension() == ".conf" && !entry.is_directory(ignored) &&
          !entry.path().filename().string().starts_with('.')) {
        files.push_back(entry.path());
      }
    }
    std::sort(files.begin(), files.end());
  } else if (fs::is_regular_file(target, error)) {
    files.push_back(target);
  }
  if (error && line.name != "include_if_exists") {
    return WrongState("could not read " + target.string() + ": " + error.message())
        .WithDetail("Line " + std::to_string(line.number) + " of " + file.string() +
                    " includes it.");
  }
  return files;
}

// Returns the first error. Only the outermost file is read on after it.
Status Read(const fs::path& file, bool from_auto_conf, int depth, Configuration& into) {
  if (depth > kMaxIncludeDepth) {
    return WrongState("configuration file " + file.string() + " is included too deeply")
        .WithHint("Check whether it includes itself.");
  }
  const Result<std::string> text = ReadConfigFile(file);
  if (!text.ok()) {
    return text.status();
  }
  Status first;
  for (const ConfigLine& line : ParseConfig(text.value())) {
    if (!line.is_include()) {
      into.assignments.push_back({file, line, from_auto_conf});
    } else if (!line.in_block) {
      const Result<std::vector<fs::path>> files = IncludedFiles(file, line);
      Status status = files.status();
      for (std::size_t i = 0; status.ok() && i < files.value().size(); ++i) {
        status = Read(files.value()[i], from_auto_conf, depth + 1, into);
      }
      first = first.ok() ? status : first;
      if (depth > 0 && !first.ok()) {
        break;  // a file that includes itself twice would be read a thousand times
      }
    }
  }
  return first;
}

}  // namespace

Result<Configuration> Configuration::Load(const ServerDirectory& directory) {
  Configuration configuration;
  Status status = Read(directory.config / "postgresql.conf", false, 0, configuration);
  if (status.ok()) {
    status = Read(directory.data / "postgresql.auto.conf", true, 0, configuration);
  }
  return status.ok() ? Result<Configuration>(std::move(configuration)) : status;
}

Configuration Configuration::LoadReadable(const fs::path& config_directory) {
  Configuration configuration;
  static_cast<void>(Read(config_directory / "postgresql.conf", false, 0, configuration));
  return configuration;
}

std::optional<std::string> Configuration::Value(const std::string& name) const {
  const auto last = std::find_if(assignments.rbegin(), assignments.rend(),
                                 [&](const Assignment& a) { return a.line.name == name; });
  return last == assignments.rend() ? std::nullopt : std::optional(last->line.value);
}

Result<std::string> ReadConfigFile(const fs::path& file) {
  const auto text = identity::ReadFileIfThere(file, kMaxFileBytes);
  return text.ok() ? Result<std::string>(text.value().value_or("")) : text.status();
}

}  // namespace pgquorum::cli
