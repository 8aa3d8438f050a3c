// Refuses statements that would keep the members from logging in to each other. Open streams would
// go on, so the harm would show only at the next change of primary, when nobody can undo it.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::member::lockout_guard {

// Runs the statement, and raises 55000 if it has taken away something that members need. The
// catalogs are compared, not the words: privileges come and go in many ways. What was missing
// before stops no statement.
void Run(hooks::RunUtility next, pg::UtilityCall call);

}  // namespace pgquorum::member::lockout_guard
