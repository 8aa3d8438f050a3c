// NOTIFY beside fusion tables. A standby instance keeps a transaction's notifications, and has the
// primary send them after the commit. No listener hears of one before its rows are published.
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

namespace pgquorum::fusion::server {

// In the postmaster.
void WrapNotifyOfInstance();
// For a transaction with WritesOnStandby(). Raises.
void NotifyOnStandby(const char* channel, const char* payload);
// Raises if there are any.
void RefuseToPrepareNotifications();
// At an abort: those made since this subtransaction began.
void ForgetNotifications(SubTransactionId since);

// In a helper's transaction on the primary. Raises.
void SendNotifyBatch(std::string_view batch);

// In a session that begins to listen.
void RegisterListener();
// Tells them that they may have missed a notification, as the crash of one server would.
void DisconnectListeners();

}  // namespace pgquorum::fusion::server
