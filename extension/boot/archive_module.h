// Puts pgquorum's archive module between PostgreSQL's archiver and the user's command or library.
// Both functions run in the postmaster, and do nothing with archive_mode = off.
#pragma once

namespace pgquorum::boot {

void RequestArchiveMemory();
void InstallArchiveModule();

}  // namespace pgquorum::boot
