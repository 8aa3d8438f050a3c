// Dispatcher of object_access_hook: what is created, altered or dropped.
#include "extension/fusion/index/index_am.h"
#include "extension/fusion/engine/database_copy.h"
#include "extension/fusion/engine/publications.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/engine/statements.h"
#include "extension/fusion/instance/advisory_locks.h"
#include "pgcommon/pg.h"

extern "C" {
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_database.h"
#include "catalog/pg_inherits.h"
}

#include "extension/hooks/hooks.h"
#include "extension/router/pooled_session.h"

namespace pgquorum::hooks {

namespace {

object_access_hook_type g_next = nullptr;
bool g_guards_fusion = false;

void OnAccess(ObjectAccessType access, Oid catalog, Oid object, int part, void* argument) {
  if (g_next != nullptr) {
    g_next(access, catalog, object, part, argument);
  }
  if (access == OAT_FUNCTION_EXECUTE) {
    router::server::BeforeFunction(object);
  }
  if (!g_guards_fusion) {
    return;
  }
  if (access == OAT_FUNCTION_EXECUTE) {
    fusion::server::RefuseLocalAdvisoryLock(object);
  }
  if (access == OAT_POST_CREATE && catalog == RelationRelationId && part == 0) {
    fusion::server::AdoptIndex(object);
    fusion::server::TableMade(object);
  }
  if (access == OAT_POST_ALTER && catalog == RelationRelationId && part == 0) {
    fusion::server::TableAltered(object);
  }
  if (access == OAT_POST_ALTER && catalog == InheritsRelationId) {
    fusion::server::NoteMaybePublished(object);
  }
  if (access == OAT_POST_CREATE && catalog == DatabaseRelationId) {
    fusion::server::CopyTemplate(object);
  }
  if (access != OAT_DROP || part != 0) {
    return;
  }
  if (catalog == RelationRelationId) {
    fusion::server::RelationDropped(object);
  } else if (catalog == DatabaseRelationId) {
    fusion::server::DatabaseDropped(object);
  }
}

}  // namespace

void InstallObjectAccess(bool fusion_tables) {
  g_guards_fusion = fusion_tables;
  g_next = object_access_hook;
  object_access_hook = OnAccess;
}

}  // namespace pgquorum::hooks
