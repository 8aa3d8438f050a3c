// The check hook of wal_consistency_checking, in every mode of the server.
#pragma once

namespace pgquorum::hooks {

void InstallStartGuard();

}  // namespace pgquorum::hooks
