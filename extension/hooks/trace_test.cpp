// Entry for the test of the order of events (regress/sql/event_order.sql declares it; the
// extension's SQL does not).
#include "extension/hooks/hooks.h"

extern "C" {
#include "utils/builtins.h"
}

namespace pgquorum::hooks {
namespace {

char g_traced[16384];

// What does not fit is cut off: a handler's caller may be unable to allocate or raise.
void TraceHandler(std::size_t event, unsigned place) {
  const auto [name, part] = NamesOf(event, place);
  const std::size_t used = strlen(g_traced);
  snprintf(g_traced + used, sizeof(g_traced) - used, "%s %s\n", name, part);
}

}  // namespace
}  // namespace pgquorum::hooks

// trace_events(on boolean) -> text: the handlers called since it was turned on, a line each.
PGQUORUM_FUNCTION(pgquorum_trace_events) {
  namespace hooks = pgquorum::hooks;
  text* traced = cstring_to_text(hooks::g_traced);
  hooks::g_traced[0] = '\0';
  hooks::g_trace = PG_GETARG_BOOL(0) ? hooks::TraceHandler : nullptr;
  PG_RETURN_TEXT_P(traced);
}
