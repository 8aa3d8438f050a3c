#include "extension/sharding/hooks/triggers.h"

extern "C" {
#include "commands/trigger.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include "extension/hooks/builtin_table.h"

namespace pgquorum::sharding {
namespace {

Datum UnlessKeyIsSettled(PGFunction next, FunctionCallInfo fcinfo) {
  const ModuleHooks* module = FindBridge()->module;
  return module != nullptr && CALLED_AS_TRIGGER(fcinfo) &&
                 module->settle_foreign_key(reinterpret_cast<TriggerData*>(fcinfo->context))
             ? PointerGetDatum(nullptr)
             : next(fcinfo);
}

template <Oid... kFunctions>
void WrapTriggers() {
  (hooks::AroundBuiltin<hooks::Layer::kSharding, kFunctions, UnlessKeyIsSettled>(), ...);
}

}  // namespace

void AnnounceIfTrigger(Oid function) {
  const ModuleHooks* module = FindBridge()->module;
  if (module != nullptr && module->has_changes() && get_func_rettype(function) == TRIGGEROID) {
    module->before_trigger();
  }
}

void WrapForeignKeyTriggers() {
  WrapTriggers<F_RI_FKEY_CHECK_INS, F_RI_FKEY_CHECK_UPD, F_RI_FKEY_NOACTION_DEL,
               F_RI_FKEY_NOACTION_UPD, F_RI_FKEY_RESTRICT_DEL, F_RI_FKEY_RESTRICT_UPD,
               F_RI_FKEY_CASCADE_DEL, F_RI_FKEY_CASCADE_UPD, F_RI_FKEY_SETNULL_DEL,
               F_RI_FKEY_SETNULL_UPD, F_RI_FKEY_SETDEFAULT_DEL, F_RI_FKEY_SETDEFAULT_UPD>();
}

}  // namespace pgquorum::sharding
