#include "extension/fusion/instance/lockers.h"

#include <algorithm>

#include "extension/fusion/instance/primary_calls.h"

#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/remote_waits.h"

extern "C" {
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

List* NamesToDrop(const DropStmt* drop) {
  List* names = NIL;
  ListCell* cell = nullptr;
  const bool relations = drop->removeType == OBJECT_TABLE || drop->removeType == OBJECT_INDEX;
  foreach (cell, relations ? drop->objects : NIL) {
    names = lappend(names, makeRangeVarFromNameList(lfirst_node(List, cell)));
  }
  return names;
}

List* NamedRelations(Node* statement) {
  switch (nodeTag(statement)) {
    case T_AlterTableStmt:
      return list_make1(castNode(AlterTableStmt, statement)->relation);
    case T_IndexStmt:
      return list_make1(castNode(IndexStmt, statement)->relation);
    case T_RenameStmt:
      return list_make1(castNode(RenameStmt, statement)->relation);
    case T_CreateTrigStmt:
      return list_make1(castNode(CreateTrigStmt, statement)->relation);
    case T_ReindexStmt:
      return list_make1(castNode(ReindexStmt, statement)->relation);
    case T_TruncateStmt:
      return castNode(TruncateStmt, statement)->relations;
    case T_LockStmt:
      return castNode(LockStmt, statement)->mode >= ShareLock
                 ? castNode(LockStmt, statement)->relations
                 : NIL;
    case T_DropStmt:
      return NamesToDrop(castNode(DropStmt, statement));
    default:
      return NIL;
  }
}

void AwaitLockersOf(Oid table, uint64_t since_us) {
  const uint64_t until = since_us + static_cast<uint64_t>(LockTimeout) * 1000;
  pg::Boundary([&] {
    return Client().CallOthers({kAwaitLockers, MyDatabaseId, table, 0}, [&] {
      return InterruptPending != 0 || ServerWaits().NowUs() >= until;
    });
  });
  CheckLockWait(since_us);
}

std::vector<uint64_t> LockersOf(const CallArguments& arguments) {
  LOCKTAG tag;
  SET_LOCKTAG_RELATION(tag, static_cast<Oid>(arguments[1]), static_cast<Oid>(arguments[2]));
  int count = 0;
  VirtualTransactionId* found = GetLockConflicts(&tag, AccessExclusiveLock, &count);
  std::vector<uint64_t> lockers;
  lockers.reserve(static_cast<std::size_t>(count));
  for (int i = 0; i < count; ++i) {
    lockers.push_back(compat::VirtualTransactionNumber(found[i]));
  }
  pfree(found);
  return lockers;
}

}  // namespace

void AwaitLockersElsewhere(Node* statement) {
  if (LockTimeout <= 0 || !Member().service.catalog.owned.load()) {
    return;
  }
  const uint64_t since = ServerWaits().NowUs();
  ListCell* name = nullptr;
  foreach (name, NamedRelations(statement)) {
    const RangeVar* named = lfirst_node(RangeVar, name);
    Oid relation = named != nullptr ? RangeVarGetRelid(named, NoLock, true) : InvalidOid;
    if (get_rel_relkind(relation) == RELKIND_INDEX) {
      relation = IndexGetRelation(relation, true);
    }
    ListCell* table = nullptr;
    foreach (table, OidIsValid(relation) ? find_all_inheritors(relation, NoLock, nullptr) : NIL) {
      if (NeedsFence(lfirst_oid(table))) {
        AwaitLockersOf(lfirst_oid(table), since);
      }
    }
  }
}

void LockerWatch::Add(Service& service, const Service::Call& call) {
  constexpr std::size_t kMostWatched = 256;
  if (watched_.size() == kMostWatched) {
    service.Reply(watched_.front().call, {});
    watched_.pop_front();
  }
  if (std::vector<uint64_t> lockers = LockersOf(call.arguments); lockers.empty()) {
    service.Reply(call, {});
  } else {
    watched_.push_back({call, std::move(lockers)});
  }
}

void LockerWatch::Tick(Service& service) {
  std::erase_if(watched_, [&](const auto& entry) {
    const std::vector<uint64_t>& then = entry.lockers;
    const std::vector<uint64_t> now = LockersOf(entry.call.arguments);
    const bool ended =
        std::find_first_of(then.begin(), then.end(), now.begin(), now.end()) == then.end();
    if (ended) {
      service.Reply(entry.call, {});
    }
    return ended;
  });
}

}  // namespace pgquorum::fusion::server
