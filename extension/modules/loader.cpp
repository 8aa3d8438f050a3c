#include "extension/modules/loader.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <algorithm>
#include <span>

#include "base/check.h"
#include "extension/modules/entry.h"
#include "pgcommon/guc.h"

namespace pgquorum::modules {
namespace {

using capabilities::IndexOf;
using capabilities::kLibraries;
using capabilities::Library;
using capabilities::Linkage;

struct Module {
  // An upgrade replaces the files while the server runs, and the new module would not fit the old
  // core. So the postmaster keeps each file open, and its children load that one.
  int pinned_file = -1;
  void* handle = nullptr;
  const Entry* entry = nullptr;
};

std::array<Module, kLibraries.size()> g_modules;
capabilities::Set g_allowed = capabilities::Set().set();
capabilities::Set g_active;
// Their modules are of another version, or do not fit the server.
capabilities::Set g_misfits;
capabilities::Core g_core = {.require = [](Capability capability) { Activate(capability); },
                             .memory = nullptr};
bool g_prepared = false;
bool g_member = false;
// Why the last module could not be loaded.
std::array<char, 512> g_load_error;
bool g_server_differs = false;

Module& ModuleOf(const Library& library) {
  return g_modules[static_cast<std::size_t>(&library - kLibraries.data())];
}

template <typename Test>
const Library& FindLibrary(Test test) {
  const auto* found = std::ranges::find_if(kLibraries, test);
  PGQUORUM_CHECK(found != kLibraries.end());
  return *found;
}

const Library& LibraryNamed(const char* name) {
  return FindLibrary([name](const Library& library) { return strcmp(library.name, name) == 0; });
}

const Library& HandlersOf(Capability capability) {
  return FindLibrary([capability](const Library& library) {
    return library.capability == capability && library.linkage == Linkage::kHandlers;
  });
}

void PublishMisfits() {
  for (std::size_t index = 0; g_core.memory != nullptr && index < g_misfits.size(); ++index) {
    if (g_misfits[index]) {
      g_core.memory->misfit[index] = true;
    }
  }
}

bool Load(const Library& library) {
  Module& module = ModuleOf(library);
  if (module.handle != nullptr) {
    return true;
  }
  // The system's loader would crash at a file that is cut short.
  if (capabilities::FindMissing(library.capability) != nullptr) {
    return false;
  }
  capabilities::Path path;
  snprintf(path.data(), path.size(), "/proc/self/fd/%d", module.pinned_file);
  if (module.pinned_file < 0 || access(path.data(), R_OK) != 0) {
    path = capabilities::PathOf(library);
  }
  g_server_differs = false;
  void* handle = dlopen(path.data(), RTLD_NOW | RTLD_LOCAL);
  if (handle == nullptr) {
    strlcpy(g_load_error.data(), dlerror(), g_load_error.size());
    return false;
  }
  const auto* entry = static_cast<const Entry*>(dlsym(handle, kEntrySymbol));
  const bool is_of_this_version = entry != nullptr && strcmp(entry->version, kVersion) == 0 &&
                                  entry->server_version == PG_MAJORVERSION_NUM;
  if (const char* misfit = is_of_this_version ? entry->check() : "it is of another version") {
    strlcpy(g_load_error.data(), misfit, g_load_error.size());
    g_server_differs = is_of_this_version;
    g_misfits.set(IndexOf(library.capability));
    PublishMisfits();
    dlclose(handle);
    return false;
  }
  module.handle = handle;
  module.entry = entry;
  return true;
}

void ReportUnavailable(const Library& library, int level) {
  const char* name = capabilities::NameOf(library.capability);
  if (!g_allowed[IndexOf(library.capability)]) {
    ereport(level, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("capability \"%s\" of pgquorum is not allowed on this server", name),
                    errhint("Add %s to pgquorum.capabilities, and restart the server.", name)));
  } else if (const Library* missing = capabilities::FindMissing(library.capability)) {
    ereport(level, (errcode(ERRCODE_UNDEFINED_FILE),
                    errmsg("capability \"%s\" of pgquorum is not installed on this server", name),
                    errdetail("File \"$libdir/%s.so\" is missing or incomplete.", missing->name),
                    errhint("Install all modules of pgquorum %s.", kVersion)));
  } else {
    ereport(level,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("could not load capability \"%s\" of pgquorum", name),
             errdetail("Module %s: %s.", library.name, g_load_error.data()),
             g_server_differs
                 ? errhint("Use an unmodified PostgreSQL for this capability.")
                 : errhint("The server runs pgquorum %s. Restart it after an upgrade.", kVersion)));
  }
}

bool IsUsable(const Library& library) {
  return g_allowed[IndexOf(library.capability)] && Load(library);
}

}  // namespace

void Prepare(bool member) {
  g_prepared = true;
  g_member = member;
  // The setting's check hook has accepted the list.
  g_allowed = capabilities::Parse(guc::capabilities).value_or(capabilities::Set());
  for (const Library& library : kLibraries) {
    if (library.linkage != Linkage::kSeparate && g_allowed[IndexOf(library.capability)] &&
        capabilities::IsInstalled(library)) {
      ModuleOf(library).pinned_file =
          open(capabilities::PathOf(library).data(), O_RDONLY | O_CLOEXEC);
    }
  }
  *find_rendezvous_variable(capabilities::kCoreVariable) = &g_core;
}

void Publish(capabilities::Memory* memory) {
  memory->allowed = g_allowed;
  g_core.memory = memory;
  PublishMisfits();
}

bool IsActive(Capability capability) {
  return g_active[IndexOf(capability)];
}

bool TryActivate(Capability capability) {
  if (IsActive(capability)) {
    return true;
  }
  const Library& library = HandlersOf(capability);
  if (!IsUsable(library)) {
    return false;
  }
  if (g_prepared) {
    g_active.set(IndexOf(capability));
    pg::Entry([&] { ModuleOf(library).entry->attach(g_member); });
  }
  return true;
}

bool Activate(Capability capability, int level) {
  const bool active = TryActivate(capability);
  if (!active) {
    ReportUnavailable(HandlersOf(capability), level);
  }
  return active;
}

bool IsConfigured(const char* library) {
  switch (LibraryNamed(library).capability) {
    case Capability::kFusion:
      return guc::fusion_storage[0] != '\0';
    case Capability::kMultimaster:
      return guc::replication_databases[0] != '\0';
    default:
      return true;
  }
}

void* FindFunction(const char* library_name, const char* symbol) {
  const Library& library = LibraryNamed(library_name);
  if (library.linkage != Linkage::kFunctions) {
    Activate(library.capability);
  }
  if (library.linkage == Linkage::kSeparate) {
    return load_external_function(psprintf("$libdir/%s", library.name), symbol, true, nullptr);
  }
  if (!IsUsable(library)) {
    ReportUnavailable(library, ERROR);
  }
  void* function = dlsym(ModuleOf(library).handle, symbol);
  if (function == nullptr) {
    strlcpy(g_load_error.data(), dlerror(), g_load_error.size());
    ReportUnavailable(library, ERROR);
  }
  return function;
}

}  // namespace pgquorum::modules
