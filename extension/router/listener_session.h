// The session that receives one database's notifications for a router. It runs no SQL of that
// router.
#pragma once

#include <string_view>

namespace pgquorum::router::server {

// During its login.
void PrepareListenerSession();
// In place of the first ReadyForQuery.
[[noreturn]] void RunListenerSession();

// With the body of a NotificationResponse.
void PassNotification(std::string_view body);

}  // namespace pgquorum::router::server
