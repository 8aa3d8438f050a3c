// Keeps the clients that change the same hot pages on one Cache Fusion instance. Spread over
// several, they would spend their time passing those pages around.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "router/session_control.h"

namespace pgquorum::router {

// What one router knows of recent changes.
class PageHeat {
 public:
  // Returns the lowest table in which the transaction has changed a hot page, or 0.
  uint32_t Note(std::span<const ChangedPage> pages, int64_t now_ms);
  void NoteFollower(uint32_t table, int64_t now_ms);
  // Those that a client has lately followed.
  std::vector<uint32_t> FollowedTables(int64_t now_ms);

 private:
  struct Change {
    ChangedPage page;
    int64_t at_ms = 0;
  };

  std::array<Change, 4096> changes_ = {};  // by hash; a collision makes a page seem colder
  std::map<uint32_t, int64_t> followed_ms_;
};

// The table that one client follows. It is the lowest of its hot tables, so that clients with the
// same work agree without knowing of each other.
class Affinity {
 public:
  void NoteTransaction();
  // With the result of PageHeat::Note().
  void NoteHotTable(uint32_t table);
  // 0: it is balanced as usual.
  uint32_t table() const { return follows_ ? table_ : 0; }

 private:
  uint32_t table_ = 0;
  uint8_t heat_ = 0;
  uint8_t absences_ = 0;  // of `table_` from its hot transactions
  bool follows_ = false;
};

// Rendezvous hashing with bounded loads: `followed` are dealt evenly to `nodes`, in their order.
uint64_t HomeOf(uint32_t table, std::span<const uint32_t> followed,
                std::span<const uint64_t> nodes);

}  // namespace pgquorum::router

#include "base/pure.h"
