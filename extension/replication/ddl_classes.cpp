#include "extension/replication/ddl_classes.h"

#include <array>
#include <span>
#include <string_view>

#include "pgcommon/compat_ddl.h"

namespace pgquorum::replication::server::schema_changes {

namespace {

// clang-format off
// By name, as not every version has every tag.
constexpr std::string_view kLocalTags[] = {
    // No schema change. The rows that they write are replicated as rows.
    "BEGIN", "CALL", "CLOSE", "CLOSE CURSOR", "CLOSE CURSOR ALL", "COMMIT", "COMMIT PREPARED",
    "COPY", "COPY FROM", "DEALLOCATE", "DEALLOCATE ALL", "DECLARE CURSOR", "DELETE", "DISCARD",
    "DISCARD ALL", "DISCARD PLANS", "DISCARD SEQUENCES", "DISCARD TEMP", "DO", "EXECUTE", "FETCH",
    "INSERT", "LISTEN", "LOAD", "LOCK TABLE", "LOGIN", "MERGE", "MOVE", "NOTIFY", "PREPARE",
    "PREPARE TRANSACTION", "RELEASE", "RESET", "ROLLBACK", "ROLLBACK PREPARED", "SAVEPOINT",
    "SELECT", "SELECT FOR KEY SHARE", "SELECT FOR NO KEY UPDATE", "SELECT FOR SHARE",
    "SELECT FOR UPDATE", "SET", "SET CONSTRAINTS", "SHOW", "START TRANSACTION", "TRUNCATE TABLE",
    "UNLISTEN", "UPDATE",
    // Maintenance.
    "ANALYZE", "CHECKPOINT", "REINDEX", "VACUUM",
    // They belong to the server, which has other databases too.
    "ALTER SYSTEM", "CREATE DATABASE", "ALTER DATABASE", "DROP DATABASE",
    "CREATE ROLE", "ALTER ROLE", "DROP ROLE", "GRANT ROLE", "REVOKE ROLE",
    "CREATE TABLESPACE", "ALTER TABLESPACE", "DROP TABLESPACE",
    // They connect one site to other systems, with its own addresses and passwords.
    "CREATE FOREIGN DATA WRAPPER", "ALTER FOREIGN DATA WRAPPER", "DROP FOREIGN DATA WRAPPER",
    "CREATE SERVER", "ALTER SERVER", "DROP SERVER",
    "CREATE USER MAPPING", "ALTER USER MAPPING", "DROP USER MAPPING",
    "CREATE PUBLICATION", "ALTER PUBLICATION", "DROP PUBLICATION",
    "CREATE SUBSCRIPTION", "ALTER SUBSCRIPTION", "DROP SUBSCRIPTION",
    // A broken event trigger must be removable without running it at another site.
    "CREATE EVENT TRIGGER", "ALTER EVENT TRIGGER", "DROP EVENT TRIGGER",
    // Large objects are not replicated.
    "ALTER LARGE OBJECT"};

constexpr std::string_view kSchemaTags[] = {
    "CLUSTER", "COMMENT", "GRANT", "REVOKE", "SECURITY LABEL", "ALTER DEFAULT PRIVILEGES",
    "CREATE ACCESS METHOD", "ALTER ACCESS METHOD", "DROP ACCESS METHOD",
    "CREATE AGGREGATE", "ALTER AGGREGATE", "DROP AGGREGATE",
    "CREATE CAST", "ALTER CAST", "DROP CAST",
    "CREATE COLLATION", "ALTER COLLATION", "DROP COLLATION",
    "CREATE CONSTRAINT", "ALTER CONSTRAINT", "DROP CONSTRAINT",
    "CREATE CONVERSION", "ALTER CONVERSION", "DROP CONVERSION",
    "CREATE DOMAIN", "DROP DOMAIN",
    "CREATE EXTENSION", "ALTER EXTENSION", "DROP EXTENSION",
    "CREATE FOREIGN TABLE", "DROP FOREIGN TABLE", "IMPORT FOREIGN SCHEMA",
    "CREATE FUNCTION", "ALTER FUNCTION", "DROP FUNCTION",
    "CREATE LANGUAGE", "ALTER LANGUAGE", "DROP LANGUAGE",
    "CREATE MATERIALIZED VIEW", "REFRESH MATERIALIZED VIEW", "DROP MATERIALIZED VIEW",
    "CREATE OPERATOR", "ALTER OPERATOR", "DROP OPERATOR",
    "CREATE OPERATOR CLASS", "ALTER OPERATOR CLASS", "DROP OPERATOR CLASS",
    "CREATE OPERATOR FAMILY", "ALTER OPERATOR FAMILY", "DROP OPERATOR FAMILY",
    "CREATE POLICY", "ALTER POLICY", "DROP POLICY",
    "CREATE PROCEDURE", "ALTER PROCEDURE", "DROP PROCEDURE",
    "CREATE ROUTINE", "ALTER ROUTINE", "DROP ROUTINE",
    "CREATE RULE", "ALTER RULE", "DROP RULE",
    "CREATE SCHEMA", "DROP SCHEMA",
    "CREATE SEQUENCE", "DROP SEQUENCE",
    "CREATE STATISTICS", "ALTER STATISTICS", "DROP STATISTICS",
    "CREATE TABLE", "CREATE TABLE AS", "SELECT INTO", "DROP TABLE",
    "CREATE TEXT SEARCH CONFIGURATION", "ALTER TEXT SEARCH CONFIGURATION",
    "DROP TEXT SEARCH CONFIGURATION",
    "CREATE TEXT SEARCH DICTIONARY", "ALTER TEXT SEARCH DICTIONARY", "DROP TEXT SEARCH DICTIONARY",
    "CREATE TEXT SEARCH PARSER", "ALTER TEXT SEARCH PARSER", "DROP TEXT SEARCH PARSER",
    "CREATE TEXT SEARCH TEMPLATE", "ALTER TEXT SEARCH TEMPLATE", "DROP TEXT SEARCH TEMPLATE",
    "CREATE TRANSFORM", "ALTER TRANSFORM", "DROP TRANSFORM",
    "CREATE TRIGGER", "ALTER TRIGGER", "DROP TRIGGER",
    "CREATE TYPE", "DROP TYPE",
    "CREATE VIEW", "DROP VIEW"};

constexpr std::string_view kTableTags[] = {
    "ALTER TABLE", "CREATE INDEX", "ALTER INDEX", "DROP INDEX",
    "ALTER DOMAIN", "ALTER SCHEMA", "ALTER SEQUENCE", "ALTER TYPE",
    // The server lets these rename a column of a table.
    "ALTER FOREIGN TABLE", "ALTER MATERIALIZED VIEW", "ALTER VIEW"};

constexpr std::string_view kRefusedTags[] = {
    // At another site they would also reach that site's own objects.
    "DROP OWNED", "REASSIGN OWNED",
    // With ANALYZE it creates a table without passing the utility hook.
    "EXPLAIN",
    "???"};

#define PG_CMDTAG(tag, name, ...) name,
constexpr std::string_view kServerTags[] = {
#include "tcop/cmdtaglist.h"
};
#undef PG_CMDTAG
// clang-format on

// Not constexpr, so that a call stops the compiler.
[[maybe_unused]] void EveryCommandTagNeedsExactlyOneClass() {}

consteval auto ClassesOfTags() {
  // In the order of DdlClass.
  const std::span<const std::string_view> lists[] = {kLocalTags, kSchemaTags, kTableTags,
                                                     kRefusedTags};
  std::array<DdlClass, std::size(kServerTags)> classes = {};
  for (size_t tag = 0; tag < classes.size(); ++tag) {
    int found = 0;
    for (size_t list = 0; list < std::size(lists); ++list) {
      for (const std::string_view name : lists[list]) {
        if (name == kServerTags[tag]) {
          classes[tag] = static_cast<DdlClass>(list);
          ++found;
        }
      }
    }
    if (found != 1) {
      EveryCommandTagNeedsExactlyOneClass();
    }
  }
  return classes;
}

constexpr auto kTagClasses = ClassesOfTags();

}  // namespace

DdlClass ClassOf(CommandTag tag) {
  return kTagClasses[tag];
}

#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wswitch"

// clang-format off
DdlClass ClassOf(AlterTableType subtype) {
  switch (subtype) {
    // Columns, constraints, and what a table takes them from.
    case AT_AddColumn: case AT_DropColumn: case AT_AlterColumnType:
    case AT_ColumnDefault: case AT_DropExpression: case AT_SetNotNull: case AT_DropNotNull:
    case AT_AddIdentity: case AT_SetIdentity: case AT_DropIdentity:
    case AT_AddConstraint: case AT_AlterConstraint: case AT_ValidateConstraint:
    case AT_DropConstraint:
    case AT_AddInherit: case AT_DropInherit: case AT_AddOf: case AT_DropOf:
    PGQUORUM_CASE_OTHER_COLUMN_SUBTYPES:
    // The server makes these of the above.
    case AT_AddColumnToView: case AT_CookedColumnDefault: case AT_AddIndex:
    case AT_AddIndexConstraint: case AT_ReAddIndex: case AT_ReAddConstraint:
    case AT_ReAddDomainConstraint: case AT_ReAddComment: case AT_ReAddStatistics:
      return DdlClass::kTables;
    // Storage and planning. An event trigger refuses to rewrite a replicated table at one site.
    case AT_SetStatistics: case AT_SetOptions: case AT_ResetOptions: case AT_SetStorage:
    case AT_SetCompression: case AT_ClusterOn: case AT_DropCluster: case AT_SetTableSpace:
    case AT_SetRelOptions: case AT_ResetRelOptions: case AT_ReplaceRelOptions: case AT_DropOids:
    case AT_SetLogged: case AT_SetUnLogged: case AT_SetAccessMethod: case AT_ReplicaIdentity:
    case AT_AttachPartition: case AT_DetachPartition: case AT_DetachPartitionFinalize:
    case AT_GenericOptions: case AT_AlterColumnGenericOptions:
    // Code and privileges, which refer to functions and roles that a single table does not share.
    case AT_EnableTrig: case AT_EnableAlwaysTrig: case AT_EnableReplicaTrig: case AT_DisableTrig:
    case AT_EnableTrigAll: case AT_DisableTrigAll: case AT_EnableTrigUser: case AT_DisableTrigUser:
    case AT_EnableRule: case AT_EnableAlwaysRule: case AT_EnableReplicaRule: case AT_DisableRule:
    case AT_EnableRowSecurity: case AT_DisableRowSecurity: case AT_ForceRowSecurity:
    case AT_NoForceRowSecurity: case AT_ChangeOwner:
      return DdlClass::kSchemas;
  }
  return DdlClass::kRefused;
}

ObjectHome HomeOf(ObjectType type) {
  switch (type) {
    case OBJECT_FOREIGN_TABLE: case OBJECT_INDEX: case OBJECT_MATVIEW: case OBJECT_SEQUENCE:
    case OBJECT_TABLE: case OBJECT_VIEW:
      return ObjectHome::kRelation;
    case OBJECT_ATTRIBUTE: case OBJECT_COLUMN: case OBJECT_POLICY: case OBJECT_RULE:
    case OBJECT_TABCONSTRAINT: case OBJECT_TRIGGER:
      return ObjectHome::kPartOfRelation;
    case OBJECT_DOMCONSTRAINT:
      return ObjectHome::kPartOfDomain;
    case OBJECT_AGGREGATE: case OBJECT_COLLATION: case OBJECT_CONVERSION: case OBJECT_DOMAIN:
    case OBJECT_EXTENSION: case OBJECT_FUNCTION: case OBJECT_OPCLASS: case OBJECT_OPERATOR:
    case OBJECT_OPFAMILY: case OBJECT_PROCEDURE: case OBJECT_ROUTINE: case OBJECT_SCHEMA:
    case OBJECT_STATISTIC_EXT: case OBJECT_TSCONFIGURATION: case OBJECT_TSDICTIONARY:
    case OBJECT_TSPARSER: case OBJECT_TSTEMPLATE: case OBJECT_TYPE:
      return ObjectHome::kSchema;
    case OBJECT_CAST:
      return ObjectHome::kCast;
    case OBJECT_ACCESS_METHOD: case OBJECT_LANGUAGE: case OBJECT_TRANSFORM:
      return ObjectHome::kDatabase;
    case OBJECT_DATABASE: case OBJECT_EVENT_TRIGGER: case OBJECT_FDW: case OBJECT_FOREIGN_SERVER:
    case OBJECT_LARGEOBJECT: case OBJECT_PARAMETER_ACL: case OBJECT_PUBLICATION: case OBJECT_ROLE:
    case OBJECT_SUBSCRIPTION: case OBJECT_TABLESPACE: case OBJECT_USER_MAPPING:
      return ObjectHome::kSite;
    case OBJECT_AMOP: case OBJECT_AMPROC: case OBJECT_DEFACL: case OBJECT_DEFAULT:
    case OBJECT_PUBLICATION_NAMESPACE: case OBJECT_PUBLICATION_REL:
      break;
  }
  return ObjectHome::kUnnamed;
}
// clang-format on

#pragma GCC diagnostic pop

}  // namespace pgquorum::replication::server::schema_changes
