#include "cli/config/config_carry.h"

#include <algorithm>
#include <vector>

#include "cli/config/config_file.h"
#include "cli/config/config_text.h"

namespace pgquorum::cli {
namespace {

namespace fs = std::filesystem;

// Empty unless `path` is `directory` or lies below it.
fs::path Below(const fs::path& directory, const fs::path& path) {
  const fs::path relative = path.lexically_relative(directory);
  return relative.empty() || *relative.begin() == ".." ? fs::path() : relative;
}

// Files of one syntax that include each other.
struct FileSet {
  const std::map<fs::path, std::string>& texts;
  std::map<fs::path, fs::path> main_files;  // with their local names
  fs::path directory;
  std::vector<ConfigLine> (*parse)(std::string_view text);
  std::function<std::string(const std::string&)> quote;

  fs::path LocalPath(const fs::path& path) const {
    if (main_files.contains(path)) {
      return main_files.at(path);
    }
    const fs::path below = Below(directory, path);
    return below.empty() ? "included" / path.relative_path() : below;
  }

  std::vector<fs::path> Included(const fs::path& target, bool is_directory) const {
    std::vector<fs::path> files;
    for (const auto& [path, content] : texts) {
      if ((is_directory ? path.parent_path() : path) == target) {
        files.push_back(path);
      }
    }
    return files;
  }
};

fs::path IncludeTarget(const fs::path& file, const ConfigLine& line) {
  const fs::path target = (file.parent_path() / line.value).lexically_normal();
  return target.has_filename() ? target : target.parent_path();
}

void CarryWithIncludes(const FileSet& set, const fs::path& main_file,
                       const std::function<bool(const fs::path&)>& exists_here,
                       CarriedFiles& carried) {
  std::vector<fs::path> pending = set.Included(main_file, false);
  while (!pending.empty()) {
    const fs::path file = pending.back();
    pending.pop_back();
    const fs::path local = set.LocalPath(file);
    if (!carried.files.emplace(local, set.texts.at(file)).second) {
      continue;
    }
    std::string& text = carried.files[local];
    for (const ConfigLine& line : set.parse(text)) {
      if (std::count(std::begin(kFileLocations), std::end(kFileLocations), line.name) != 0) {
        text = CommentOutLine(text, line.number);
      }
      if (!line.is_include() || line.in_block) {
        continue;
      }
      const fs::path target = IncludeTarget(file, line);
      const bool absolute = fs::path(line.value).is_absolute();
      const bool outside = Below(set.directory, target).empty();
      const bool is_directory = line.name == "include_dir";
      const std::vector<fs::path> included = set.Included(target, is_directory);
      if ((absolute && outside && exists_here(target)) || (included.empty() && !is_directory)) {
        continue;
      }
      pending.insert(pending.end(), included.begin(), included.end());
      if (is_directory) {
        carried.directories.insert(set.LocalPath(target));
      }
      const fs::path name = set.LocalPath(target).lexically_relative(local.parent_path());
      if (name != fs::path(line.value)) {
        text = ReplaceLine(text, line.number, line.name + " " + set.quote(name.string()));
      }
    }
  }
}

// An @file is named relative to the file that uses it, so it keeps its place beside that one.
void CarryNameLists(const FileSet& set, CarriedFiles& carried) {
  for (const auto& [user, rules] : set.texts) {
    for (const auto& [path, content] : set.texts) {
      if (carried.files.contains(set.LocalPath(user)) && !Below(user.parent_path(), path).empty()) {
        carried.files.emplace(set.LocalPath(path), content);
      }
    }
  }
}

}  // namespace

void SourceFiles::Add(const std::string& setting, const fs::path& path, const std::string& text) {
  (setting == "config_file" ? settings : authentication)[path] = text;
  fs::path& first = setting == "config_file" ? config_file
                    : setting == "hba_file"  ? hba_file
                                             : ident_file;
  first = first.empty() ? path : first;
}

CarriedFiles CarryConfiguration(const SourceFiles& source,
                                const std::function<bool(const fs::path&)>& exists_here) {
  const FileSet settings{source.settings,
                         {{source.config_file, "postgresql.conf"}},
                         source.config_file.parent_path(),
                         ParseConfig,
                         QuoteSetting};
  const FileSet authentication{
      source.authentication,
      {{source.hba_file, "pg_hba.conf"}, {source.ident_file, "pg_ident.conf"}},
      source.hba_file.parent_path(),
      ParseHbaIncludes,
      [](const std::string& name) { return '"' + name + '"'; }};
  CarriedFiles carried;
  CarryWithIncludes(settings, source.config_file, exists_here, carried);
  CarryWithIncludes(authentication, source.hba_file, exists_here, carried);
  CarryWithIncludes(authentication, source.ident_file, exists_here, carried);
  CarryNameLists(authentication, carried);
  return carried;
}

}  // namespace pgquorum::cli
