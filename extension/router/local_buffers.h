// PostgreSQL fixes temp_buffers when a backend first uses a temporary table. A pooled backend fixes
// it only for the client that did so, and enlarges its buffers for a later one.
#pragma once

namespace pgquorum::router::server {

// At the login of a pooled backend.
void ShareLocalBuffers();
// Another client takes over.
void HandOverLocalBuffers();

}  // namespace pgquorum::router::server
