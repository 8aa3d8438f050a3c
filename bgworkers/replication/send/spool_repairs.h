// Reports what opening a spool has found: in the server's log, and in
// system.replication_spool_repairs. Outside of transactions.
#pragma once

#include "bgworkers/replication/send/spool_place.h"

namespace pgquorum::replication::server {

// Of what `sender` has sent. It sends again whatever is not applied.
void ReportReceivedSpool(uint16_t sender, const Spool& spool);

// Of this site's own changes. `new_slot` names the decoder's slot if that has just been made.
void ReportOwnSpool(const Spool& spool, const SpoolExtent& extent, const char* new_slot);

}  // namespace pgquorum::replication::server
