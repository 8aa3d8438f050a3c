// Turns the primary's configuration files, wherever they lie on its machine, into files below a
// joining node's configuration directory. No I/O.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <set>
#include <string>

namespace pgquorum::cli {

// Parameters that name a server's own files. The primary's values would lead a node elsewhere.
inline constexpr const char* kFileLocations[] = {"config_file", "data_directory",
                                                 "external_pid_file", "hba_file", "ident_file"};

// Paths are absolute and lexically normal.
struct SourceFiles {
  std::filesystem::path config_file;
  std::filesystem::path hba_file;
  std::filesystem::path ident_file;
  std::map<std::filesystem::path, std::string> settings;        // config_file and its includes
  std::map<std::filesystem::path, std::string> authentication;  // the others, includes, @files

  // The first file of config_file, hba_file or ident_file is the one that it names.
  void Add(const std::string& setting, const std::filesystem::path& path, const std::string& text);
};

// Paths are relative to the configuration directory, and stay below it.
struct CarriedFiles {
  std::map<std::filesystem::path, std::string> files;
  std::set<std::filesystem::path> directories;  // of include_dir: they must exist even if empty
};

// Includes below the primary's configuration directory keep their relative path. An absolute
// include elsewhere is left alone if `exists_here`, as that file is this machine's own; all others
// go below "included". Lines that set kFileLocations are commented out.
CarriedFiles CarryConfiguration(
    const SourceFiles& source,
    const std::function<bool(const std::filesystem::path&)>& exists_here);

}  // namespace pgquorum::cli
