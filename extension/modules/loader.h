// Loads the modules of the capabilities that are not part of the core
// (docs/design/0068-modules.md). A capability is *active* in a process once its handlers are in the
// table of events. A process inherits what is active in the postmaster.
#pragma once

#include "pgcommon/capabilities.h"

namespace pgquorum::modules {

using capabilities::Capability;

// In the postmaster's _PG_init. Without this call, as in single-user mode, the modules' functions
// can be called, but no capability becomes active.
void Prepare(bool member);

// What the postmaster shares with the other processes; null until it has created shared memory.
void Publish(capabilities::Memory* memory);

bool IsActive(Capability capability);

// False if the capability is forbidden, or its module cannot be loaded.
bool TryActivate(Capability capability);

// The same, but it reports why not. At `level` ERROR, it does not return then.
bool Activate(Capability capability, int level = ERROR);

// Whether the server's settings name the capability of one of capabilities::kLibraries.
bool IsConfigured(const char* library);

// The function with this name in one of capabilities::kLibraries. Activates the capability if the
// function may need its handlers. Raises if it is forbidden or missing.
void* FindFunction(const char* library, const char* symbol);

}  // namespace pgquorum::modules
