// A cached plan or compiled function has the settings of its first use: the time zone of a literal,
// the schema of a type. It serves another client only if that one has the same.
#pragma once

#include <string_view>

struct Query;

namespace pgquorum::router::server {

// At the login of a pooled backend.
void WatchCompiledFunctions();

// Before a client changes a setting; a null name stands for all.
void NoteSettingOfPlans(const char* name, bool local);
// A statement has been parsed, perhaps under the SET clause of a function.
void NoteAnalysis(Query* query, std::string_view sql);
// The last one may have turned a literal such as 'today' into a constant.
bool AnalysisReadClock();
// A function that claims to be IMMUTABLE may read a setting, and the planner keeps its result.
void NoteImmutableCall();
void NoteSettingRead();

// Another client has taken over. Both are as in SessionState::settings.
void HandOverPlans(std::string_view previous, std::string_view next);

}  // namespace pgquorum::router::server
