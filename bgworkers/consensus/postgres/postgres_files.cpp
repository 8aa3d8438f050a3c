#include "bgworkers/consensus/postgres/postgres_files.h"

#include "base/quoting.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "cluster/policy/parameter_policy.h"

extern "C" {
#include "utils/guc.h"
}

namespace pgquorum::consensus {
namespace {

std::string FileOf(const ConfigVariable& item) {
  const std::string path = item.filename == nullptr ? "the configuration" : item.filename;
  return path.substr(path.rfind('/') + 1);
}

bool IsWrittenByProgram(const std::string& file) {
  return file == "pgquorum.conf" || file == parameters::kParameterFile ||
         file == PG_AUTOCONF_FILENAME;
}

std::string ErrorOf(const ConfigVariable& item) {
  std::string error;
  if (item.errmsg != nullptr) {
    error = item.errmsg;
  } else if (strchr(item.name, '.') == nullptr &&
             GetConfigOption(item.name, true, false) == nullptr &&
             GetConfigOptionFlags(item.name, true) == 0) {
    error = std::string("unrecognized parameter \"") + item.name + "\"";
  }
  return error.empty()
             ? ""
             : error + " in " + FileOf(item) + ", line " + std::to_string(item.sourceline);
}

}  // namespace

std::string LowerCase(std::string name) {
  for (char& c : name) {
    c = static_cast<char>(pg_ascii_tolower(static_cast<unsigned char>(c)));
  }
  return name;
}

const ConfigLine* ConfigFiles::Find(const std::string& name) const {
  const auto found = lines.find(name);
  return found == lines.end() ? nullptr : &found->second;
}

ConfigFiles ReadConfigFiles() {
  ConfigVariable* head = nullptr;
  ConfigVariable* tail = nullptr;
  const Status parsed = Guarded("could not read the configuration", [&] {
    ParseConfigFile(ConfigFileName, true, nullptr, 0, 0, DEBUG5, &head, &tail);
    ParseConfigFile(PG_AUTOCONF_FILENAME, false, nullptr, 0, 0, DEBUG5, &head, &tail);
  });
  ConfigFiles files;
  files.error = parsed.message();
  for (const ConfigVariable* item = head; item != nullptr; item = item->next) {
    const std::string error = ErrorOf(*item);
    if (files.error.empty()) {
      files.error = error;
    }
    if (error.empty() && !IsWrittenByProgram(FileOf(*item))) {
      files.own_settings += std::string(item->name) + " = " + QuoteSetting(item->value) + "\n";
    }
    if (item->errmsg == nullptr) {
      files.lines[LowerCase(item->name)] = {item->value, FileOf(*item)};
    }
  }
  FreeConfigVariables(head);
  return files;
}

}  // namespace pgquorum::consensus
