// The part of compat.h about archive modules.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "postmaster/pgarch.h"
#if PG_VERSION_NUM >= 160000
#include "archive/archive_module.h"
#include "archive/shell_archive.h"
#endif
}

namespace pgquorum::compat {

// Whether what a module allocates in a call is freed after it.
inline constexpr bool kArchiverResetsMemory = PG_VERSION_NUM >= 170000;

// Another archive module, called as the server would call it.
class ArchiveModule {
 public:
#if PG_VERSION_NUM >= 160000
  void Start(ArchiveModuleInit initialize) {
    callbacks_ = *initialize();
    if (callbacks_.startup_cb != nullptr) {
      callbacks_.startup_cb(&state_);
    }
  }
  auto Call(auto callback, auto... arguments) {
    return callback(&state_, arguments...);
  }
#else
  void Start(ArchiveModuleInit initialize) {
    initialize(&callbacks_);
  }
  auto Call(auto callback, auto... arguments) {
    return callback(arguments...);
  }
#endif
  const ArchiveModuleCallbacks& callbacks() const {
    return callbacks_;
  }

 private:
  ArchiveModuleCallbacks callbacks_ = {};
#if PG_VERSION_NUM >= 160000
  ArchiveModuleState state_ = {};
#endif
};

}  // namespace pgquorum::compat

// Defines the entry point of an archive module from start(), archive(file, path) and shut_down().
#if PG_VERSION_NUM >= 160000
#define PGQUORUM_ARCHIVE_MODULE(start, archive, shut_down)                      \
  PGQUORUM_EXPORT const ArchiveModuleCallbacks* _PG_archive_module_init(void) { \
    static const ArchiveModuleCallbacks callbacks = {                           \
        [](ArchiveModuleState*) { start(); }, nullptr,                          \
        [](ArchiveModuleState*, const char* file, const char* path) {           \
          return archive(file, path);                                           \
        },                                                                      \
        [](ArchiveModuleState*) { shut_down(); }};                              \
    return &callbacks;                                                          \
  }
#else
#define PGQUORUM_ARCHIVE_MODULE(start, archive, shut_down)                          \
  PGQUORUM_EXPORT void _PG_archive_module_init(ArchiveModuleCallbacks* callbacks) { \
    start();                                                                        \
    *callbacks = {nullptr, archive, shut_down};                                     \
  }
#endif
