#include "pgcommon/setting_transfer.h"

extern "C" {
#include "common/shortest_dec.h"
#include "libpq/pqformat.h"
}

#include <span>

#include "pgcommon/compat.h"

namespace pgquorum::pg {
namespace {

constexpr char kParallelWorkers[] = "pgquorum.parallel_workers";
constexpr char kParallelWorkersInTransfer[] = "pgquorum_link.parallel_workers";

void AppendTerminated(StringInfo out, const char* text) {
  appendBinaryStringInfo(out, text, static_cast<int>(strlen(text) + 1));
}

bool IsTransferable(const config_generic& setting) {
  return setting.context >= PGC_SUSET &&
         ((setting.flags & GUC_NO_RESET_ALL) == 0 || setting.group == CUSTOM_OPTIONS);
}

// Null for a string without a value. PostgreSQL would round a real number to six digits.
const char* ExactValue(const config_generic& setting) {
  return setting.vartype == PGC_REAL
             ? double_to_shortest_decimal(*reinterpret_cast<const config_real&>(setting).variable)
             : GetConfigOption(setting.name, false, false);
}

}  // namespace

void AppendSettings(StringInfo out, bool (*wanted)(const config_generic&)) {
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (const config_generic* setting : std::span(settings, static_cast<std::size_t>(count))) {
    if (const char* value =
            IsTransferable(*setting) && wanted(*setting) ? ExactValue(*setting) : nullptr) {
      AppendTerminated(out, NameInTransfer(setting->name));
      AppendTerminated(out, value);
    }
  }
  AppendTerminated(out, "");
}

void ApplySettings(StringInfo in, GucContext context, GucAction action) {
  while (true) {
    const char* name = LocalName(pq_getmsgrawstring(in));
    if (name[0] == '\0') {
      return;
    }
    const char* value = pq_getmsgrawstring(in);
    if (const char* own = GetConfigOption(name, true, false);
        own == nullptr || strcmp(own, value) != 0) {
      set_config_option(name, value, context, PGC_S_SESSION, action, true, ERROR, false);
    }
  }
}

const char* NameInTransfer(const char* local_name) {
  return strcmp(local_name, kParallelWorkers) == 0 ? kParallelWorkersInTransfer : local_name;
}

const char* LocalName(const char* name_in_transfer) {
  return strcmp(name_in_transfer, kParallelWorkersInTransfer) == 0 ? kParallelWorkers
                                                                   : name_in_transfer;
}

}  // namespace pgquorum::pg
