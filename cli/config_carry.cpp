#include "cli/config_carry.h"

#include <algorithm>
#include <vector>

#include "cli/config_file.h"
#include "cli/config_text.h"

namespace pgquorum::cli {
namespace {

namespace fs = std::filesystem;

// Empty unless `path` is `directory` or lies below it.
fs::path Below(const fs::path& directory, const fs::path& path) {
  const fs::path relative = path.lexically_relative(directory);
  return relative.empty() || *relative.begin() == ".." ? fs::path() : relative;
}

fs::path LocalPath(const SourceFiles& source, const fs::path& path) {
  const fs::path below = Below(source.config_file.parent_path(), path);
  if (path == source.config_file) {
    return "postgresql.conf";
  }
  return below.empty() ? "included" / path.relative_path() : below;
}

fs::path IncludeTarget(const fs::path& file, const ConfigLine& line) {
  const fs::path target = (file.parent_path() / line.value).lexically_normal();
  return target.has_filename() ? target : target.parent_path();
}

std::vector<fs::path> IncludedFiles(const SourceFiles& source, const fs::path& target,
                                    bool is_directory) {
  std::vector<fs::path> files;
  for (const auto& [path, content] : source.settings) {
    if ((is_directory ? path.parent_path() : path) == target) {
      files.push_back(path);
    }
  }
  return files;
}

void CarryAuthentication(const SourceFiles& source, CarriedFiles& carried) {
  for (const auto& [path, content] : source.authentication) {
    const fs::path below = Below(source.hba_file.parent_path(), path);
    if (path == source.hba_file || path == source.ident_file) {
      carried.files[path == source.hba_file ? "pg_hba.conf" : "pg_ident.conf"] = content;
    } else if (!below.empty()) {
      carried.files[below] = content;
    }
  }
}

}  // namespace

CarriedFiles CarryConfiguration(const SourceFiles& source,
                                const std::function<bool(const fs::path&)>& exists_here) {
  CarriedFiles carried;
  std::vector<fs::path> pending = IncludedFiles(source, source.config_file, false);
  while (!pending.empty()) {
    const fs::path file = pending.back();
    pending.pop_back();
    const fs::path local = LocalPath(source, file);
    if (!carried.files.emplace(local, source.settings.at(file)).second) {
      continue;
    }
    std::string& text = carried.files[local];
    for (const ConfigLine& line : ParseConfig(text)) {
      if (std::count(std::begin(kFileLocations), std::end(kFileLocations), line.name) != 0) {
        text = CommentOutLine(text, line.number);
      }
      if (!line.is_include() || line.in_block) {
        continue;
      }
      const fs::path target = IncludeTarget(file, line);
      const bool absolute = fs::path(line.value).is_absolute();
      const bool outside = Below(source.config_file.parent_path(), target).empty();
      const bool is_directory = line.name == "include_dir";
      const std::vector<fs::path> included = IncludedFiles(source, target, is_directory);
      if ((absolute && outside && exists_here(target)) || (included.empty() && !is_directory)) {
        continue;
      }
      pending.insert(pending.end(), included.begin(), included.end());
      if (is_directory) {
        carried.directories.insert(LocalPath(source, target));
      }
      const fs::path name = LocalPath(source, target).lexically_relative(local.parent_path());
      if (name != fs::path(line.value)) {
        text = ReplaceLine(text, line.number, line.name + " " + QuoteSetting(name.string()));
      }
    }
  }
  CarryAuthentication(source, carried);
  return carried;
}

}  // namespace pgquorum::cli
