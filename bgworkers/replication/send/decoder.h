// The worker that decodes this site's log, once for all peers. Does not return.
#pragma once

namespace pgquorum::replication::server {

void RunDecoder();

}  // namespace pgquorum::replication::server
