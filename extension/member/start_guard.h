// The check hook of wal_consistency_checking, in every mode of the server.
#pragma once

namespace pgquorum::member {

void InstallStartGuard();

}  // namespace pgquorum::member
