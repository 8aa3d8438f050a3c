// Dispatcher of emit_log_hook.
#include "extension/hooks/hooks.h"

namespace pgquorum::hooks {
namespace {

emit_log_hook_type g_next_log = nullptr;

void OnLog(ErrorData* error) {
  Notify<&Handlers::report>(error);
  if (g_next_log != nullptr) {
    g_next_log(error);
  }
}

}  // namespace

void InstallLog() {
  if (BecomesHandled<&Handlers::report>()) {
    g_next_log = emit_log_hook;
    emit_log_hook = OnLog;
  }
}

}  // namespace pgquorum::hooks
