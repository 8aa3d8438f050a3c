// Rows of a table on pages: insert, replace, remove, lock, read, and the removal of what nobody
// sees. Which transaction, which command and who waits for whom is the caller's; nothing here waits
// for a transaction. One object a process and table.
//
// Row locks. All who hold a version are named on its page (tx/row_holders.h). A replacement takes
// the locks of others along to the new version, and leaves them on the old one for the case that it
// is rolled back. A lock that a running or finished replacement does not hinder (key share, and a
// key that stays) is put on the versions behind as well. So whoever comes to the last version meets
// them.
//
// Large values. A row comes with the chains that hold its long values (overflow_store.h): new ones
// that were written before it, and ones that the version which it replaces has as well. A version
// that nobody sees takes along those that no other version has.
//
// Space. An update that finds no room on its row's page prunes that first (page_pruning.h).
//
// Latches: rows' pages in the order of their blocks, then pages of the transaction table, one each.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cachefusion/page/hot_chain.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/table/overflow_store.h"
#include "cachefusion/table/segment_space.h"
#include "cachefusion/table/visibility_map.h"
#include "cachefusion/tx/visibility.h"

namespace pgquorum::fusion {

// Who changes something.
struct Writer {
  TxWord word;
  uint32_t command = 0;
};

// What follows the version header. `chains`: those with kChainBorrowed are the replaced version's.
// Together at most kMaxVersionBytes - kVersionHeaderBytes long (54000 otherwise).
struct NewRow {
  // Implicit: most rows are bytes and nothing else.
  NewRow(const std::string& row) : bytes(row) {}
  NewRow(const char* row) : bytes(row) {}
  NewRow(std::string_view row, std::span<const ChainLink> links = {}) : bytes(row), chains(links) {}

  std::string_view bytes;
  std::span<const ChainLink> chains;
  bool same_keys = false;  // of a replacement: no indexed column changes
};

struct Replaced {
  Touch touch;             // anything but kOk: nothing was done
  RowAddress at;           // of the new version
  bool hot = false;        // it needs no index entries
  std::size_t pruned = 0;  // dead versions that made room
};

struct PageCounts {
  std::size_t removed = 0;  // versions
  std::size_t kept = 0;
};

class TableStore {
 public:
  TableStore(Storage& storage, uint64_t segment)
      : storage_(storage),
        segment_(segment),
        space_(storage, segment),
        overflow_(storage, segment, space_) {}

  SegmentSpace& space() { return space_; }
  OverflowStore& overflow() { return overflow_; }
  VisibilityMap all_visible() { return {storage_, segment_}; }

  // `reserve` bytes of a page stay free for updates.
  Result<RowAddress> Insert(const NewRow& row, const Writer& writer, std::size_t reserve = 0);
  // The same for many: a page's in one record. `at` has room for an address each. After an error
  // some may have been inserted.
  Status InsertMany(std::span<const NewRow> rows, const Writer& writer, RowAddress* at,
                    std::size_t reserve = 0);
  // A version of another segment, which keeps all that its header says but the next version: Link.
  Result<RowAddress> InsertCopy(const NewRow& row, const VersionHeader& of, const Writer& writer);
  Status Link(RowAddress address, RowAddress next);
  // Puts a new version in the place of the one at `address`. `lock`: kUpdate when the row's key
  // changes, kNoKeyUpdate otherwise.
  Result<Replaced> Replace(RowAddress address, const NewRow& row, RowLock lock,
                           const Writer& writer, Visibility& visibility);
  // `moved`: the row goes to another table, and who comes too late must not take it for deleted.
  Result<Touch> Remove(RowAddress address, const Writer& writer, Visibility& visibility,
                       bool moved = false);
  // Removes a version that this very command has inserted, for this command and everybody.
  Status TakeBack(RowAddress address, const Writer& writer);
  // Holds what it has reached when it answers kWait: the next attempt goes on from there.
  Result<Touch> Lock(RowAddress address, RowLock lock, const Writer& writer,
                     Visibility& visibility);

  // Copies a page, to be looked at without a latch; false when it holds no rows.
  Result<bool> ReadPage(uint32_t block, char* copy, ScanFrames* scan = nullptr,
                        ForwardScan* forward = nullptr);
  // The version at an address; empty when there is none. `memory` is used again for it.
  Result<std::string> ReadVersion(RowAddress address, std::string memory = {});

  // The versions that an index entry with this address stands for.
  Status ReadHotChain(RowAddress root, HotChainCopy& copy);

  // A vacuum takes three steps for each page. First the caller frees the large values that this
  // adds: those of dead versions. After a crash it finds them again.
  Status ChainsToFree(uint32_t block, Scn horizon, Visibility& visibility,
                      std::vector<ChainLink>& chains);
  // Then this prunes the page, stamps what is decided, and adds the dead slots to `dead`. An
  // overflow page whose creator aborted is empty afterwards.
  Result<PageCounts> CollectDead(uint32_t block, Scn horizon, Visibility& visibility,
                                 std::span<const ChainLink> freed, std::vector<RowAddress>& dead);
  // Last, when no index names those slots any more.
  Status RemoveDead(uint32_t block, const std::vector<SlotNumber>& slots);

 private:
  Result<RowAddress> Put(std::string_view version, const Writer& writer, std::size_t reserve);
  // A page with room for a version of `bytes`, held exclusively.
  Result<PageGuard> FetchWithRoom(std::size_t bytes, std::size_t reserve);
  // Looks at the version at `address` on a page that is held.
  Result<Touch> Look(const PageGuard& guard, RowAddress address, RowLock lock, const Writer& writer,
                     Visibility& visibility);
  // Locks one version: the one that was asked for, or that which replaced `before`. What it was
  // like comes back in `version`.
  Result<Touch> LockOne(RowAddress address, const VersionHeader* before, RowLock lock,
                        const Writer& writer, Visibility& visibility, VersionHeader& version);
  // A page with room for `bytes`, not held; `avoid` is known to have none.
  Result<uint32_t> Place(std::size_t bytes, uint32_t avoid);
  Status Full(uint32_t block);
  // Returns how many versions it has removed.
  Result<std::size_t> PruneForUpdate(PageGuard& guard, Visibility& visibility);
  Status CollectOverflow(PageGuard guard, Visibility& visibility);

  Storage& storage_;
  uint64_t segment_;
  SegmentSpace space_;
  OverflowStore overflow_;
  uint32_t target_ = 0;    // where the last row went
  uint32_t rotating_ = 0;  // SegmentSpace::Find
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
