// Utility statements on fusion tables: what PostgreSQL must see differently to carry them out.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
}

namespace pgquorum::fusion::server {

// The statement with an access method of its own where the default would make a temporary or
// unlogged table a fusion table; itself when there is nothing to change.
PlannedStmt* PassingAsHeap(PlannedStmt* statement);

// Before the statement. PostgreSQL asks in some places whether an index is a btree, by the number
// of its access method in the relation cache: constraints that take an index, indexes that are
// attached to a partitioned one, REFRESH … CONCURRENTLY. For these statements our entries say yes,
// until the next invalidation. The statement's locks are taken first, since a wait for them brings
// invalidations.
void ShowIndexesAsBtree(Node* statement);
void ShowIndexAsBtree(Oid index);  // or as the other built-in method that it stands for
void ShowPartitionsAsBtree(Oid table);

// A rule ON SELECT turns an empty table into a view, without telling its access method. Raises.
void RefuseConversionToView(const RuleStmt* statement);

// REFRESH … CONCURRENTLY compares a view with a temporary table that it makes with the view's
// access method: while one of a fusion view runs, that table becomes a heap table.
bool RefreshesBesideReaders(Node* statement);
bool SetRefreshing(bool refreshing);  // what it was before
bool IsRefreshing();

// ALTER COLUMN TYPE makes indexes anew from their texts, and there is no operator class of
// our methods: it runs under WithBuiltinMethodNames().
bool RebuildsIndexes(Node* statement);

// Object access: a relation has been made, or its row in pg_class has changed; neither is seen yet
// (table_method.cpp).
void TableMade(Oid table);
void TableAltered(Oid table);

}  // namespace pgquorum::fusion::server
