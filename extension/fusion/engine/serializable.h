// SERIALIZABLE: fusion tables take part in PostgreSQL's detection of dangerous read-write
// dependencies (its predicate lock manager). PostgreSQL's own tables call it under the latch of a
// page; here nothing of PostgreSQL is called there, so the order does it:
//
//   a reader    marks what he reads, then reads it, and tells whose changes he did not see
//   a writer    changes it, then asks who has marked it
//
// Of two that meet, one finds the other. Marks are as fine as those of PostgreSQL's tables: the
// whole table for a sequential scan, the row behind an index entry, the leaf of an index. Design:
// docs/design/0015-fusion-serializable.md.
//
// Every function may raise 40001 and does nothing outside of serializable transactions.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/xact.h"
#include "storage/itemptr.h"
#include "utils/rel.h"
#include "utils/snapshot.h"
}

namespace pgquorum::fusion::server {

// ---- transactions -------------------------------------------------------------------------------
// Before the first change of a (sub)transaction under `word`.
void BeginSerialWord(Engine& engine, TxWord word);
// Gives the snapshot the commit number that shows what it does. May wait for commits that are
// ending. There may be none: 40001, or false when it is no `must`.
bool SerialNumberOf(Engine& engine, SnapshotData* snapshot, bool must);
// The worker, now and then: commits that every snapshot of the server knows hold nothing any more.
void ReleaseSerialCommits(Engine& engine);

// ---- readers ------------------------------------------------------------------------------------
// Whether the others need to be called.
bool MarksReads(Relation rel, SnapshotData* snapshot);
// The whole table, before its first page is looked at.
void MarkTable(Relation rel, SnapshotData* snapshot);
// A row that is about to be read once more.
void MarkRow(Relation rel, SnapshotData* snapshot, RowAddress at);
// Which versions of a copied page were looked at: all of them, or those in `slots`.
void TellUnseen(Relation rel, SnapshotData* snapshot, const View& view, const char* page,
                const OffsetNumber* slots, int count);
// A single row, whose version is in Engine::scratch, and is there afterwards as well.
void ReadMarked(Relation rel, SnapshotData* snapshot, const View& view, RowAddress at, bool shown);

// ---- writers ------------------------------------------------------------------------------------
// After the change. `at`: of the version that was removed or replaced; null: the row is new.
void AskReaders(Relation rel, const RowAddress* at);
// After an entry was made on a leaf of the index, or was found to be refused there.
void AskReadersOfLeaf(Relation index, uint32_t leaf);
// An update that changes no indexed column makes new entries beside the old ones, which every
// reader of their range has met: whoever read the row has marked that. `at`: of the new version.
void NoteSameKeys(Relation rel, RowAddress at);
bool HasSameKeys(Relation rel, ItemPointer at);

}  // namespace pgquorum::fusion::server
