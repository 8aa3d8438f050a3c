// Eager transactions (pgquorum.eager_transactions): rows that one has written, and what the other
// sites are asked about them before it commits (sql/replication/replication_eager.sql).
#pragma once

#include "bgworkers/replication/metadata/table_rules.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::replication::server {

// For each row that a user's statement writes; `first`: of this transaction. Does nothing unless
// the setting is on.
void NoteEagerRow(const TriggerData* data, const TableRules& rules, bool first);

// Before the commit: raises 40001 when another site has a version that the transaction had not
// seen. The commit then returns when all sites have it.
void AgreeOnRows();
bool HasEagerRows();
void ForgetEagerRows();

}  // namespace pgquorum::replication::server
