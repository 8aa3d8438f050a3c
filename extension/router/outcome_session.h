// Tells a router whether lost requests have committed (router/outcome_search.h).
#pragma once

namespace pgquorum::router::server {

// Takes the backend over at its first ReadyForQuery.
[[noreturn]] void RunOutcomeSession();

}  // namespace pgquorum::router::server
