// A row that has come from another site, and the table that it is for.
#pragma once

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

struct Arrival {
  const ApplyContext& context;
  const RelationRecord& remote;
  const RowRecord& row;
  const TableRules& rules;
  Relation relation;
  const Key& key;
  bytea* bytes;  // of the key
};

}  // namespace pgquorum::replication::server
