// Damaged files of the state directory that the worker rebuilds (docs/runbooks/damaged-file.md).
#pragma once

#include <string>

namespace pgquorum::consensus {

// Logs the repair and counts it in system.file_repairs. Only for the main thread.
void NoteFileRepair(const std::string& path, const std::string& problem);

}  // namespace pgquorum::consensus
