#include <gtest/gtest.h>

#include <random>
#include <set>

#include "router/affinity.h"

namespace pgquorum::router {
namespace {

// Twelve clients in three applications run a transaction a millisecond.
class Applications {
 public:
  explicit Applications(uint32_t seed) : random_(seed) {}

  // Each application has `tables` of `pages`, and writes in one of `period` transactions.
  void Run(uint32_t tables, uint32_t pages, uint32_t period) {
    for (int i = 0; i < 12'000; ++i, ++now_ms_) {
      const uint32_t number = Below(12);
      Affinity& client = clients_[number];
      client.NoteTransaction();
      if (Below(period) == 0) {
        const ChangedPage page{1 + number % 3 * 100 + Below(tables), Below(pages)};
        client.NoteHotTable(heat_.Note({&page, 1}, now_ms_));
        heat_.NoteFollower(client.table(), now_ms_);
      }
    }
  }

  // Pairs of application and node.
  std::set<std::pair<uint32_t, uint64_t>> Homes() {
    std::set<std::pair<uint32_t, uint64_t>> homes;
    for (uint32_t number = 0; number < clients_.size(); ++number) {
      if (const uint32_t table = clients_[number].table(); table != 0) {
        homes.emplace(number % 3, HomeOf(table, heat_.FollowedTables(now_ms_), nodes_));
      }
    }
    return homes;
  }

 private:
  uint32_t Below(uint32_t limit) { return static_cast<uint32_t>(random_() % limit); }

  std::mt19937 random_;
  std::array<uint64_t, 3> nodes_ = {random_(), random_(), random_()};
  std::array<Affinity, 12> clients_;
  PageHeat heat_;
  int64_t now_ms_ = 0;
};

TEST(Affinity, EachHotApplicationGetsAnInstanceOfItsOwn) {
  for (uint32_t seed = 0; seed < 20; ++seed) {
    Applications applications(seed);
    applications.Run(1 + seed % 8, 5, 1);
    std::set<uint64_t> nodes;
    for (const auto& [application, node] : applications.Homes()) {
      EXPECT_TRUE(nodes.insert(node).second) << seed;
    }
    EXPECT_EQ(nodes.size(), 3U) << seed;
  }
}

TEST(Affinity, ColdPagesAndRareWritesAreSpreadAgain) {
  for (const auto& [pages, period] : {std::pair(100'000U, 1U), std::pair(5U, 10U)}) {
    Applications applications(pages);
    applications.Run(1, 5, 1);
    applications.Run(1, pages, period);
    EXPECT_TRUE(applications.Homes().empty()) << pages;
  }
}

}  // namespace
}  // namespace pgquorum::router
