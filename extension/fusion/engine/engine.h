// The engine as one process of the server uses it: table and index access methods, functions, the
// worker.
//
//   Engine& engine = Use();                       may wait and may raise: no C++ object alive
//   pg::Boundary([&]() -> Status { … engine … });  engine calls; nothing of PostgreSQL in there
//
// Between two Boundary calls nothing is latched or pinned, so that is where waits, interrupts and
// PostgreSQL's calls belong.
//
// Pure headers first: include this before pgcommon/pg.h.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "cachefusion/storage/storage.h"
#include "cachefusion/table/table_store.h"
#include "cachefusion/tx/transactions.h"
#include "cachefusion/tx/visibility.h"

#include "extension/fusion/engine/ended_count.h"
#include "extension/fusion/engine/latches.h"
#include "extension/fusion/engine/memory.h"

namespace pgquorum::fusion::server {

// What belongs to the transaction that this process is in. transaction.cpp and segments.cpp change
// it.
struct OwnState {
  std::vector<TxWord> words;  // ascending; the first is the top level's
  // The word under which an open (sub)transaction writes. Only these are locked.
  struct Level {
    int level;
    TxWord word;
  };
  std::vector<Level> levels;  // ascending
  bool prepared = false;      // PostgreSQL's commit record decides

  struct Segment {
    int level;
    uint64_t segment;
    bool created;  // goes at the abort; else at the commit
  };
  std::vector<Segment> segments;
  std::vector<uint32_t> databases;  // dropped: all their segments go at the commit
  bool snapshots = false;           // a commit number is in use
  Scn settled;                      // SettleSnapshot()

  // table/large_pointer.h
  std::map<uint64_t, uint32_t> truncations;  // of each segment, in place
  std::set<uint32_t> large_value_tables;     // whose pointers the executor has been given
};

struct Engine {
  Engine();

  // The table's store. Not for segments of other kinds. An error when the storage lacks it.
  Result<TableStore*> Table(uint64_t segment);
  void ForgetTable(uint64_t segment) { tables.erase(segment); }

  ServerLatches latches;
  Storage storage;
  SerialWriters serial;
  CommitHistory history{*History(), OldestEndedAnywhere};
  Transactions transactions;
  OwnTransactions own;
  Visibility visibility;
  OwnState mine;
  std::map<uint64_t, std::unique_ptr<TableStore>> tables;
  std::string scratch;  // a version read for a caller that copies it outside of C++ frames
  std::vector<ChainLink> chains;  // the same for chains
  HotChainCopy hot;               // the same for the versions behind an index entry
  // This process has made or dropped an index: files that a commit removes may stand for segments.
  // Not of one transaction: DROP INDEX CONCURRENTLY needs several.
  bool index_files = false;
  bool comparing = false;  // a comparison of an index runs, with pages latched
};

// The engine, attached on first use. Waits for the recovery; raises when fusion is not configured,
// the server is a standby and no instance, or the storage is not open. Every operation begins with
// it.
Engine& Use();
// The same for who only wants to know: null instead of waiting or raising.
Engine* UseIfOpen();
// Whether the server's role lets it use fusion tables.
bool MayUseHere();
// The process has attached before; never raises.
Engine* Attached();

inline uint64_t SegmentOf(uint32_t database, uint32_t number) {
  return uint64_t{database} << 32 | number;
}

}  // namespace pgquorum::fusion::server
