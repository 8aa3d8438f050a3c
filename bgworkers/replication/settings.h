// Settings of pgquorum, which are the other library's variables.
#pragma once

#include <cstdint>
#include <cstdlib>

#include "pgcommon/pg.h"

extern "C" {
#include "utils/guc.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

// In the setting's own unit. 0 when there is no such setting.
inline int64_t NumberSetting(const char* name) {
  const char* text = GetConfigOption(name, true, false);
  return text == nullptr ? 0 : std::strtoll(text, nullptr, 10);
}

// One that is read for every row or commit, and so is looked up once. Raises when there is none.
template <typename Record, config_type kType>
class HotSetting {
 public:
  explicit constexpr HotSetting(const char* name) : name_(name) {}

  auto operator*() {
    if (record_ == nullptr) {
      const config_generic* found = compat::FindSetting(name_);
      if (found == nullptr || found->vartype != kType || (found->flags & GUC_CUSTOM_PLACEHOLDER)) {
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("setting \"%s\" is missing", name_),
                 errhint("Add pgquorum to shared_preload_libraries and restart the server.")));
      }
      record_ = reinterpret_cast<const Record*>(found);
    }
    return *record_->variable;
  }

 private:
  const char* name_;
  const Record* record_ = nullptr;
};
using HotBool = HotSetting<config_bool, PGC_BOOL>;
using HotNumber = HotSetting<config_int, PGC_INT>;
using HotText = HotSetting<config_string, PGC_STRING>;

}  // namespace pgquorum::replication::server
