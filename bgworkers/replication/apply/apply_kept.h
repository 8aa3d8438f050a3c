// One row of another site for a table whose rows have more state than two stamps.
#pragma once

#include "multimaster/change/record.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

RowOutcome ApplyKeptRow(const ApplyContext& context, const TableRules& rules, const Key& key,
                        Relation relation, const RelationRecord& remote, const RowRecord& row);

// What another site knows of a row, from pgquorum_internal.row_knowledge() or kept_knowledge()
// there: joins what is known here. Raises.
void ApplyKnowledge(const ApplyContext& context, Oid table, const char* data, std::size_t size);

// A row that is in no table because of others (displaced_rows.h), once more. Raises.
struct ShownAgain {
  bool settled;  // it is displaced no longer
  ReferenceChecks checks;
};
ShownAgain ShowAgain(const ApplyContext& context, Oid table, bytea* key);

}  // namespace pgquorum::replication::server
