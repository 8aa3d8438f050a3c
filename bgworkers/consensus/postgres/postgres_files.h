// What the configuration files say now, whether or not the server has read it.
#pragma once

#include <map>
#include <string>

namespace pgquorum::consensus {

struct ConfigLine {
  std::string value;
  std::string file;  // without its directory
};

struct ConfigFiles {
  std::map<std::string, ConfigLine>
      lines;          // the last for each parameter, by its name in lower case
  std::string error;  // the first that makes the server ignore a reload; empty: none
  // The valid lines of postgresql.conf and of what the administrator includes, as one file.
  std::string own_settings;

  const ConfigLine* Find(const std::string& name) const;
};

ConfigFiles ReadConfigFiles();

std::string LowerCase(std::string name);

}  // namespace pgquorum::consensus
