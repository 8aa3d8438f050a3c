// Copies a site's totals and the state of its peers into shared memory (pgcommon/stats_memory.h),
// for the processes that have no database connection.
#pragma once

namespace pgquorum::replication::server {

// In each turn of the manager, outside a transaction. Does its work every 2 to 60 seconds, as often
// as a quarter of a percent of a core allows. A failure is logged, and the old numbers stay.
void PublishSiteMetrics();

}  // namespace pgquorum::replication::server
