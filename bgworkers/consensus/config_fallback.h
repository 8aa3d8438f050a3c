// Lets a standby with an error in its configuration files follow a new primary
// (pgcommon/config_fallback.h). The administrator's files are not touched.
//
// Main thread of the worker only.
#pragma once

#include <string>

#include "bgworkers/consensus/postgres/postgres_files.h"

namespace pgquorum::consensus {

class ConfigFallback {
 public:
  // At each look at the files. Ends the fallback once they are sound.
  void Note(const ConfigFiles& files);
  // pgquorum.conf is not in force: begins the fallback if an error is the reason.
  void UseIfBroken();
  void Remove();
  bool in_use() const { return in_use_; }

 private:
  std::string sound_settings_;
  std::string error_;
  bool in_use_ = false;
};

// The worker's own reload.
void ReadConfiguration();

}  // namespace pgquorum::consensus
