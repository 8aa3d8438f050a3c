// Lets a transaction on a standby that takes writes ask to be read-write. PostgreSQL's own flag
// stays on; what the user asked for is kept beside it, however the setting is changed.
#pragma once

namespace pgquorum::member {

void InstallAccessMode();
// The transaction is not read-only by the user's choice.
bool UserMayWrite();
void ResetAccessMode();

}  // namespace pgquorum::member
