// The capabilities that are not part of the core, and the libraries that hold them
// (docs/design/0068-modules.md). A process loads them only when the capability is in use.
#pragma once

#include "pgcommon/pg.h"

#include <array>
#include <atomic>
#include <bitset>
#include <cstdint>
#include <optional>

namespace pgquorum::capabilities {

enum class Capability : uint8_t { kRouter, kFusion, kMultimaster, kSharding };

inline constexpr std::array kAll = {Capability::kRouter, Capability::kFusion,
                                    Capability::kMultimaster, Capability::kSharding};

// A set of capabilities, by IndexOf().
using Set = std::bitset<kAll.size()>;

constexpr std::size_t IndexOf(Capability capability) {
  return static_cast<std::size_t>(capability);
}

// As pgquorum.capabilities spells it.
constexpr const char* NameOf(Capability capability) {
  return std::array{"router", "fusion", "multimaster", "sharding"}[IndexOf(capability)];
}

enum class Linkage : uint8_t {
  kHandlers,   // It calls the core, and fills in the table of events.
  kFunctions,  // It calls the core, and has only SQL functions.
  kSeparate,   // It links no symbol of the core, and PostgreSQL loads it.
};

struct Library {
  const char* name;
  Capability capability;
  Linkage linkage;
};

inline constexpr auto kLibraries = std::to_array<Library>({
    {"pgquorum_router", Capability::kRouter, Linkage::kHandlers},
    {"pgquorum_fusion", Capability::kFusion, Linkage::kHandlers},
    {"pgquorum_replication_hooks", Capability::kMultimaster, Linkage::kHandlers},
    {"pgquorum_crdt_types", Capability::kMultimaster, Linkage::kFunctions},
    {"pgquorum_replication", Capability::kMultimaster, Linkage::kSeparate},
    {"pgquorum_publication", Capability::kMultimaster, Linkage::kSeparate},
    {"pgquorum_sharding_hooks", Capability::kSharding, Linkage::kHandlers},
    {"pgquorum_sharding", Capability::kSharding, Linkage::kSeparate},
});

// A data directory has this file once it has had a fusion storage.
inline constexpr char kFusionMarker[] = "pgquorum_fusion";

// The value of pgquorum.capabilities as a set; nullopt if it is not valid. Allocates with palloc.
std::optional<Set> Parse(const char* list);

using Path = std::array<char, MAXPGPATH + NAMEDATALEN>;
Path PathOf(const Library& library);

// A file that a full disk has cut short is not installed.
bool IsInstalled(const Library& library);

// The first library of the capability that is not installed; null if it has all.
const Library* FindMissing(Capability capability);

// What the server's processes tell each other. The postmaster creates it.
struct Memory {
  static constexpr uint64_t kForever = UINT64_MAX;

  Set allowed;
  // A module is of another version, or does not fit the server. This lasts until the next start.
  std::array<std::atomic<bool>, kAll.size()> misfit;
  // A router has logged in although the postmaster has not loaded that module.
  std::atomic<bool> serves_routers;
  // When (CLOCK_BOOTTIME) sharding was last used, or a router was refused its module; 0: never.
  std::array<std::atomic<uint64_t>, kAll.size()> used_ns;
};

// What the core offers to the libraries that do not link it.
struct Core {
  // Makes the capability's handlers run in this process. Raises if it is forbidden or missing.
  void (*require)(Capability);
  Memory* memory;
};

// The name has the version of the layout.
inline constexpr char kCoreVariable[] = "pgquorum capabilities 1";

// Null in single-user mode, during pg_upgrade, and in a server that runs an earlier release.
inline const Core* FindCore() {
  static void** const variable = find_rendezvous_variable(kCoreVariable);
  return static_cast<const Core*>(*variable);
}

// For the _PG_init of a separate library, which PostgreSQL may load without the core's help.
inline void RequireFromCore(Capability capability) {
  if (const Core* core = FindCore()) {
    core->require(capability);
  }
}

inline void NoteUse(Capability capability, uint64_t now_ns) {
  if (const Core* core = FindCore()) {
    core->memory->used_ns[IndexOf(capability)] = now_ns;
  }
}

}  // namespace pgquorum::capabilities

// A PGQUORUM_FUNCTION that returns no rows, or only nulls, on a server whose settings do not name
// its capability. The core then answers in its place, so monitoring and backups need no module.
#define PGQUORUM_STATUS_FUNCTION(name) PGQUORUM_FUNCTION(name)
