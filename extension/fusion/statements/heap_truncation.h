// VACUUM shortens an ordinary table only if nobody uses it. PostgreSQL looks at its own server,
// with no hook between that and the truncation. So beside other instances, this file does the
// truncation.
#pragma once

namespace pgquorum::fusion::server {

// In the postmaster.
void WrapHeapVacuumOfInstance();

}  // namespace pgquorum::fusion::server
