// The fork and exec behind child_process.h.
#pragma once

#include <sys/types.h>

#include "base/runtime/child_process.h"

namespace pgquorum {

struct StandardDescriptors {
  int input = -1;
  int output = -1;
  int errors = -1;
};

// The new process; -1 with errno if there is none. What fails in it makes it say why on `errors`
// and exit with 127.
pid_t Spawn(const ChildCommand& command, StandardDescriptors descriptors);

}  // namespace pgquorum
