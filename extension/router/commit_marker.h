// Marks the commits of a pooled backend in the WAL.
#pragma once

namespace pgquorum::router::server {

inline void BeginCommitMarkers() {}

}  // namespace pgquorum::router::server
