// The user's archive_library or, without one, archive_command.
#pragma once

namespace pgquorum::archiver {

void LoadUserArchiver();
// Ends the process if a reload has changed the library, as PostgreSQL does.
void FollowUserLibrary();
bool UserArchiverIsConfigured();
// May end the process, for example if the command is not found.
bool CallUserArchiver(const char* file, const char* path);
void ShutDownUserArchiver();

}  // namespace pgquorum::archiver
