// The owner of WalReceiverFunctions, through which WAL receivers and the workers of subscriptions
// talk to their upstream. No hook runs between their loading that table and their connecting.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "replication/walreceiver.h"
}

namespace pgquorum::hooks {

// For the postmaster. It calls `change` with the table that its children will use, and returns
// libpqwalreceiver's own, which a replacement calls in turn. Each entry has one replacement at
// most.
const WalReceiverFunctionsType* ChangeWalReceiver(void (*change)(WalReceiverFunctionsType&));

}  // namespace pgquorum::hooks
