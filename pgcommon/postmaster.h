// What the postmaster's children can learn of its state.
#pragma once

#include <fstream>
#include <string>

#include "pgcommon/pg.h"

extern "C" {
#include "utils/pidfile.h"
}

namespace pgquorum::pg {

// A smart shutdown refuses connections but signals neither backends nor workers. Only the lock
// file tells.
inline bool PostmasterIsStopping() {
  std::ifstream file("postmaster.pid");
  std::string line;
  for (int number = 1; number <= LOCK_FILE_LINE_PM_STATUS; ++number) {
    std::getline(file, line);
  }
  return line == PM_STATUS_STOPPING;
}

}  // namespace pgquorum::pg
