// NOTIFY in any session of a member: it names a routed sender, and keeps out of the moments of a
// switchover in which a router would miss it.
#pragma once

namespace pgquorum::router::server {

void BeforeNotify(const char* channel);
// At pre-commit. May wait, or raise.
void AdmitNotifications();
void EndNotifications();

// In a listener, outside a transaction. While they are blocked, no notification commits.
void BlockNotifications();
void UnblockNotifications();

void WrapNotify();

}  // namespace pgquorum::router::server
