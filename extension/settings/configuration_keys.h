// Documented configuration keys that stand for a setting with another kind of value, or that need
// their section to be told apart (docs/settings.md).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

#include <span>

namespace pgquorum::hooks {

struct ConfigurationKey {
  enum class Form {
    kSame,
    kMode,        // a boolean: whether the setting has the value `on`
    kSwitch,      // a boolean: whether it has any value but `off`
    kSeconds,     // of a number without a unit
    kMegabytes,   // the same
    kHostMemory,  // in GB, of which the setting gets a quarter
    kBitRate,     // Mbps or Gbps, for a setting in Mbps
    kEndpoint,    // HOST:PORT of the interconnect
  };
  const char* name;
  const char* setting;
  Form form = Form::kSame;
  const char* on = nullptr;
  const char* off = nullptr;
};

std::span<const ConfigurationKey> ConfigurationKeys();
const ConfigurationKey* FindConfigurationKey(const char* name);

const char* ShowKey(const ConfigurationKey& key);

// The VariableSetStmts that `set` stands for; only the first can have a wrong value.
List* ExpandKey(const ConfigurationKey& key, VariableSetStmt* set);

}  // namespace pgquorum::hooks
