#include "extension/member/look_alikes.h"

#include <array>

extern "C" {
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "commands/dbcommands.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
}

namespace pgquorum::member::look_alikes {
namespace {

constexpr char kPinnedPath[] = "pg_catalog, pg_temp";

struct OwnSchema {
  const char* name;
  Oid verified;
};

std::array<OwnSchema, 3> g_own_schemas = {
    {{"system", InvalidOid}, {"pgquorum_internal", InvalidOid}, {"crdt", InvalidOid}}};

bool HasPinnedPath() {
  return strcmp(namespace_search_path, kPinnedPath) == 0;
}

// Both are settings of base/pinned_settings.h. The programs of PostgreSQL that we start have only
// the second, and must reach a user's schema of any name.
bool RunsOwnStatements() {
  const char* internal =
      HasPinnedPath() ? GetConfigOption("pgquorum_link.internal", true, false) : nullptr;
  return internal != nullptr && strcmp(internal, "on") == 0;
}

bool IsExtensionSchema(Oid schema) {
  const Oid extension = getExtensionOfObject(NamespaceRelationId, schema);
  return OidIsValid(extension) && extension == get_extension_oid("pgquorum", true);
}

}  // namespace

// A look for the extension before the statement would not do: the owner of the schema in which it
// is registered can drop it at any moment.
void CheckSchema(Oid schema) {
  for (const OwnSchema& own : g_own_schemas) {
    if (own.verified == schema) {
      return;
    }
  }
  if (schema == PG_CATALOG_NAMESPACE || !RunsOwnStatements()) {
    return;
  }
  const char* name = get_namespace_name(schema);
  for (OwnSchema& own : g_own_schemas) {
    if (name == nullptr || strcmp(name, own.name) != 0) {
      continue;
    }
    if (!IsExtensionSchema(schema)) {
      ereport(ERROR, (errcode(ERRCODE_UNDEFINED_SCHEMA),
                      errmsg("schema \"%s\" of database \"%s\" is not pgquorum's", name,
                             get_database_name(MyDatabaseId)),
                      errhint("Rename the schema, and run CREATE EXTENSION pgquorum.")));
    }
    own.verified = schema;
  }
}

// That schema is often `public`, where the database's owner can add functions and operators that
// fit a call better than PostgreSQL's. Released scripts cannot change, and each begins with a
// utility statement. The end of the script restores the path.
void PinPathOfScript() {
  if (creating_extension && !HasPinnedPath() &&
      CurrentExtensionObject == get_extension_oid("pgquorum", true)) {
    set_config_option("search_path", kPinnedPath, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true,
                      0, false);
  }
}

}  // namespace pgquorum::member::look_alikes
