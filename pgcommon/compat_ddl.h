// How the schema changes of PostgreSQL 15 to 18 differ.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "commands/defrem.h"
}

namespace pgquorum::compat {

// With the checks of CREATE INDEX. Invalid if IF NOT EXISTS has skipped it.
inline Oid DefineIndexWithoutBuild(Oid table, IndexStmt* statement) {
  return DefineIndex(table, statement, InvalidOid, InvalidOid, InvalidOid,
#if PG_VERSION_NUM >= 160000
                     /*total_parts=*/-1,
#endif
                     /*is_alter_table=*/false, /*check_rights=*/true, /*check_not_in_use=*/true,
                     /*skip_build=*/true, /*quiet=*/true)
      .objectId;
}

}  // namespace pgquorum::compat

// Case labels for the values of AlterTableType that only some versions have. Each of them changes a
// column or a constraint.
#if PG_VERSION_NUM >= 180000
#define PGQUORUM_CASE_OTHER_COLUMN_SUBTYPES case AT_SetExpression
#elif PG_VERSION_NUM >= 170000
#define PGQUORUM_CASE_OTHER_COLUMN_SUBTYPES \
  case AT_SetExpression:                    \
  case AT_CheckNotNull
#elif PG_VERSION_NUM >= 160000
#define PGQUORUM_CASE_OTHER_COLUMN_SUBTYPES case AT_CheckNotNull
#else
#define PGQUORUM_CASE_OTHER_COLUMN_SUBTYPES \
  case AT_CheckNotNull:                     \
  case AT_AddColumnRecurse:                 \
  case AT_DropColumnRecurse:                \
  case AT_AddConstraintRecurse:             \
  case AT_ValidateConstraintRecurse:        \
  case AT_DropConstraintRecurse
#endif
