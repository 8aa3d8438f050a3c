// One run of pg_rewind with what it needs before and after. The bookkeeping is in repair.h.
#pragma once

#include <string>

#include "extension/boot/program.h"
#include "extension/boot/repair.h"

namespace pgquorum::boot {

// A session parameter by which the target asks the source for a filtered file list
// (extension/member/rewind_source.cpp): the last 16 digits of the name of the first WAL segment
// that it needs. A source without that hook ignores it.
inline constexpr char kFirstSegmentSetting[] = "pgquorum_rewind.first_segment";

struct RewindRun {
  ProgramResult program;   // the one that failed, or else pg_rewind
  bool untouched = false;  // it failed, and the data directory is as it was
};

// The intent must be durably touched before. `was_touched`: by an earlier attempt.
RewindRun Rewind(const RepairPaths& paths, const identity::Intent& intent, bool was_touched,
                 const std::string& source, const OnLine& log);

// Removes the backup_label that keeps other servers out during a rewind, once the directory is
// whole.
Status RemoveRewindLock(const std::string& data_directory);
bool HasRewindLock(const std::string& data_directory);

// Whether pg_rewind has completed on this directory, and no server has started on it since.
bool HasRewindLabel(const std::string& data_directory);

}  // namespace pgquorum::boot

#include "base/pure.h"
