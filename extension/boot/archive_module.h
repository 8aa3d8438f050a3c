// Puts pgquorum's archive module between PostgreSQL's archiver and the user's command or library.
// Both functions run in the postmaster. With archive_mode = off no module is installed.
#pragma once

namespace pgquorum::boot {

void RequestArchiveMemory();
void InstallArchiveModule();

}  // namespace pgquorum::boot
