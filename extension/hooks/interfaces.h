// What the core and the other modules ask of a module. A module replaces its interface when it is
// attached. Until then, each question is answered with no and each message has no effect.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::hooks {

struct RouterInterface {
  // A router has opened this session.
  bool (*is_routed)() = [] { return false; };
  // The router sends the retry of this session's client to the next primary.
  bool (*retries_on_primary)() = [] { return false; };
  // This session runs shares of the primary's queries.
  bool (*serves_primary)() = [] { return false; };
  // A standby is about to refuse something. It raises if the primary can take the request over.
  void (*redirect_to_primary)() = [] {};
  // The session has updated or deleted a row in that page of a fusion table.
  void (*note_changed_page)(Oid table, uint32 block) = [](Oid, uint32) {};
  // The session has drawn or set a value without PostgreSQL's nextval() or setval().
  void (*note_drawn_value)(Oid sequence, int64) = [](Oid, int64) {};
  void (*note_set_value)(Oid sequence, int64) = [](Oid, int64) {};
  // Finds the currval() that a routed client has brought from another session.
  bool (*find_current_value)(Oid sequence, int64*) = [](Oid, int64*) { return false; };
};

struct FusionInterface {
  // The present transaction has changed a fusion table.
  bool (*has_changes)() = [] { return false; };
  // This server is an instance whose storage is open.
  bool (*is_open_instance)() = [] { return false; };
  // The session has begun to listen without a LISTEN statement.
  void (*register_listener)() = [] {};
};

struct ShardingInterface {
  // The present transaction has written at a shard group.
  bool (*has_changes)() = [] { return false; };
};

extern RouterInterface g_router;
extern FusionInterface g_fusion;
extern ShardingInterface g_sharding;

}  // namespace pgquorum::hooks
