// How the preloaded library tells the multi-master module of transactions, at the place that
// extension/hooks/order.cpp gives it. A process loads that module on first use.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
}

namespace pgquorum::replication {

// The name has the version of the layout. Null where the preloaded library sends no events.
inline constexpr char kSiteTransactions[] = "pgquorum site transactions 1";

// Null until the module has set them.
struct SiteTransactions {
  void (*transaction)(XactEvent);
  void (*subtransaction)(SubXactEvent);
};

}  // namespace pgquorum::replication
