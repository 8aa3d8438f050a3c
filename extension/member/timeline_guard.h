// A server whose WAL has a timeline that no order began gives none of it to other members: they
// could not tell it from the cluster's (docs/design/0026-timelines-at-boot.md).
#pragma once

namespace pgquorum::timeline_guard {

// At the login of another member, which streams, copies or rewinds. Raises FATAL 55000 now, or
// later in place of the first data that would be sent after a promotion by hand.
void GuardConnection();

}  // namespace pgquorum::timeline_guard
