#include "router/affinity.h"

#include <algorithm>

#include "base/random.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kHotPageMs = 500;
constexpr int64_t kFollowedMs = 5000;
// Each transaction takes 1 away, so heat rises if more than a quarter of them are hot.
constexpr int kHeatOfChange = 4;
constexpr int kMaxHeat = 64;
constexpr int kMaxAbsences = 200;

uint64_t Mix64(uint64_t value) {
  return Random(value).Next();
}

}  // namespace

uint32_t PageHeat::Note(std::span<const ChangedPage> pages, int64_t now_ms) {
  uint32_t lowest = 0;
  for (const ChangedPage& page : pages) {
    Change& last = changes_[Mix64(uint64_t{page.table} << 32 | page.block) % changes_.size()];
    if (last.page == page && now_ms - last.at_ms < kHotPageMs &&
        (lowest == 0 || page.table < lowest)) {
      lowest = page.table;
    }
    last = {page, now_ms};
  }
  return lowest;
}

void PageHeat::NoteFollower(uint32_t table, int64_t now_ms) {
  if (table != 0 && (followed_ms_.size() < kMaxFollowedTables || followed_ms_.contains(table))) {
    followed_ms_[table] = now_ms;
  }
}

std::vector<uint32_t> PageHeat::FollowedTables(int64_t now_ms) {
  std::erase_if(followed_ms_,
                [now_ms](const auto& entry) { return now_ms - entry.second > kFollowedMs; });
  std::vector<uint32_t> tables;
  tables.reserve(followed_ms_.size());
  for (const auto& [table, at_ms] : followed_ms_) {
    tables.push_back(table);
  }
  return tables;
}

void Affinity::NoteTransaction() {
  if (heat_ != 0 && --heat_ == 0) {
    *this = {};
  }
}

void Affinity::NoteHotTable(uint32_t table) {
  if (table == 0) {
    return;
  }
  if (table_ == 0 || table <= table_ || ++absences_ > kMaxAbsences) {
    table_ = table;
    absences_ = 0;
  }
  heat_ = static_cast<uint8_t>(std::min(heat_ + kHeatOfChange, kMaxHeat));
  follows_ = follows_ || heat_ == kMaxHeat;
}

uint64_t HomeOf(uint32_t table, std::span<const uint32_t> followed,
                std::span<const uint64_t> nodes) {
  std::vector<uint64_t> free;
  const auto deal = [&](uint32_t next) {
    if (free.empty()) {
      free.assign(nodes.begin(), nodes.end());
    }
    const uint64_t home =
        std::ranges::max(free, {}, [next](uint64_t node) { return Mix64(Mix64(node) + next); });
    std::erase(free, home);
    return home;
  };
  if (const auto own = std::ranges::find(followed, table); own != followed.end()) {
    std::for_each(followed.begin(), own, deal);
  }
  return deal(table);
}

}  // namespace pgquorum::router
