// Tells a router whether lost requests have committed.
#pragma once

namespace pgquorum::router::server {

inline void RunOutcomeSession() {}

}  // namespace pgquorum::router::server
