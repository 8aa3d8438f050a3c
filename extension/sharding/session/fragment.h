// A statement that runs once for each chunk, and the rows that it returns.
#pragma once

#include "extension/sharding/codec.h"
#include "extension/sharding/session/snapshot.h"

#include <array>
#include <bitset>

namespace pgquorum::sharding {

using ChunkSet = std::bitset<kMaxChunks>;

struct Fragment {
  const char* sql = nullptr;
  ParamListInfo parameters = nullptr;
  List* column_types = NIL;
  CommandId command = FirstCommandId;  // it sees the transaction's earlier commands
  int workers = 0;
  bool writes = false;
  bool counts_rows = false;
  List* ordinary_tables = NIL;  // the OIDs that `sql` may name; the server has the user's types
  List* deferred_errors = NIL;  // of parameters; see plan/deferred_errors.h

  void Write(StringInfo out) const;
};

// In the text of a fragment, whose literals hold no dollar sign or double quote.
char* ReplaceParameter(const char* sql, int number, const char* replacement);

struct ScanCounters {
  int64 processed = 0;
  int64 scanned = 0;
  int64 trips = 0;

  // Reads a reply to kOpen or kFetch up to its rows. True if more will follow.
  bool ReadBatchHeader(StringInfo reply);
};

// The chunks that a scan reads. They stay at their groups until the transaction ends.
struct Placement {
  static Placement OfChunks(const ChunkSet& chunks);
  static Placement OfAllChunks(int count) {
    return OfChunks(~ChunkSet() >> static_cast<Size>(kMaxChunks - count));
  }
  static Placement OfReference(int group) { return {{}, GroupSet::Of(group)}; }
  // The chunks at this group.
  void Write(StringInfo out, int group) const;

  ChunkSet chunks;
  GroupSet groups;
};

// Holds one batch of each group, whatever the size of the result.
class FragmentCursor {
 public:
  FragmentCursor() { initStringInfo(&rows_); }

  void Begin(const Placement& placement);
  // Before Open(): all rows of `source`, by the hash of column `key`, or to all groups for 0.
  void SendInput(int input, PlanState* source, int key, int chunks);
  void Open(const Fragment& fragment, const GroupSnapshot& snapshot);
  // In place of both, with rows that were read before.
  void OpenWith(const Placement& placement, std::string_view rows);
  // False after the last row. The bytes are valid until the next call.
  bool Next(std::string_view& row);
  void Close();

  const Placement& placement() const { return placement_; }
  ScanCounters& counters() { return counters_; }

 private:
  void Receive(GroupSet groups);

  int number_ = 0;
  Placement placement_;
  GroupSet unfinished_;
  StringInfoData rows_ = {};
  ScanCounters counters_;
};

}  // namespace pgquorum::sharding
