// NOTIFY beside fusion tables. A standby instance hands a transaction's notifications to the
// primary before the commit, and the outcome after it. No listener hears of one before its rows are
// published.
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

namespace pgquorum::fusion::server {

// In the postmaster.
void WrapNotifyOfInstance();
// For a transaction with WritesOnStandby(). Raises.
void NotifyOnStandby(const char* channel, const char* payload);
// At pre-commit. Raises if no primary takes them.
void PrepareNotifications();
// Raises if there are any.
void RefuseToPrepareNotifications();
// At an abort: those made since this subtransaction began.
void ForgetNotifications(SubTransactionId since);

// In a helper's transaction on the primary. Raises.
void SendNotifyBatch(std::string_view batch);

// In a session that begins to listen.
void RegisterListener();
// Tells them that they may have missed a notification, as the crash of one server would.
void DisconnectListeners(Oid database);

}  // namespace pgquorum::fusion::server
