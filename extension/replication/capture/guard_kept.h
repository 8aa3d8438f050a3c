// The guard's part for tables whose rows have more state than two stamps.
#pragma once

#include "multimaster/change/record.h"

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

// Tells the decoder what the statement knows of the row, and keeps what the row will not say.
// Returns the row to write.
HeapTuple GuardKept(const TriggerData* data, const TableRules& rules, bytea* key);

// Whether somebody makes sites equal again (pgquorum.overrule_conflicts).
bool IsOverruling();
// A base that says: this site knew all up to the stable line, whatever it has forgotten since.
// Others may not have forgotten it yet. Nothing while the group has no such line.
std::optional<Stamp> StableBase();
// Whether sites may disagree about when `row` was written: its time is forgotten here, or it is
// frozen below the stable line, and somewhere its id may be another transaction's by now.
bool IsOfAnotherAge(HeapTuple row, const RowStamp& stamp);
// Waits until this site's clock has passed what the statement overwrites.
void WaitForClock(TimestampTz seen);
// Before the row that it is about.
void LogNote(const RowNote& note);
// One that has nothing but `base`; none without it.
void LogBase(Oid relation, const bytea* key, bool insert, const std::optional<Stamp>& base);

}  // namespace pgquorum::replication::server
