#include "multimaster/conflict/row_choice.h"

#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "multimaster/conflict/apply_retries.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

using Chosen = std::vector<bool>;

Contender RowAt(uint64_t time, std::vector<std::size_t> values,
                std::vector<RowDependency> dependencies = {}) {
  return {{Hlc(time), {SiteId(1), 1}}, "", "", std::move(values), std::move(dependencies)};
}

TEST(RowChoice, TheLaterRowStaysAndALoserKeepsNothingOut) {
  EXPECT_EQ(ChooseRows({{RowAt(3, {0}), RowAt(2, {0, 1}), RowAt(1, {1})}}),
            (Chosen{true, false, true}));
}

TEST(RowChoice, AnOrphanKeepsNothingOut) {
  EXPECT_EQ(ChooseRows({{RowAt(2, {0}, {{kNoValue}}), RowAt(1, {0})}}), (Chosen{false, true}));
}

TEST(RowChoice, ARestrictionChallengesARowThatShowsItsAction) {
  Contender row = RowAt(1, {0}, {{kNoValue, OnMissing::kSetNull, kNoValue, true}});
  row.shown = true;
  EXPECT_FALSE(IsChallenged({{row}}));
  row.dependencies[0].action = OnMissing::kDisplace;
  EXPECT_TRUE(IsChallenged({{row}}));
}

TEST(RowChoice, ALaterChildDoesNotSaveItsParent) {
  EXPECT_EQ(ChooseRows({{RowAt(1, {0, 1}), RowAt(2, {0}), RowAt(3, {}, {{1}})}}),
            (Chosen{false, true, false}));
}

TEST(RowChoice, ARowDoesNotDisplaceItsParent) {
  EXPECT_EQ(ChooseRows({{RowAt(2, {0}, {{1}}), RowAt(1, {0, 1})}}), (Chosen{false, true}));
}

TEST(RowChoice, OfTwoCyclesThatCrossTheOneWithTheLatestRivalStays) {
  EXPECT_EQ(ChooseRows({{RowAt(4, {0, 2}, {{3}}), RowAt(1, {1, 3}, {{2}}), RowAt(2, {0, 4}, {{5}}),
                         RowAt(3, {1, 5}, {{4}})}}),
            (Chosen{true, true, false, false}));
}

// In both, the parent that comes first needs the latest row's rival.
TEST(RowChoice, ARingTriesEachHolderOfAReferencedValue) {
  EXPECT_EQ(ChooseRows({{RowAt(4, {0, 2}, {{1}}), RowAt(3, {0, 3}, {{1}}), RowAt(2, {1}, {{3}}),
                         RowAt(1, {1}, {{2}})}}),
            (Chosen{true, false, false, true}));
}

TEST(RowChoice, ARingTriesTheDefaultParent) {
  EXPECT_EQ(
      ChooseRows({{RowAt(5, {0, 2}, {{1, OnMissing::kSetDefault, 4}}), RowAt(4, {0, 3}, {{4}}),
                   RowAt(3, {1}, {{3}}), RowAt(2, {5}, {{3}}), RowAt(1, {4, 5}, {{2}})}}),
      (Chosen{true, false, false, false, true}));
}

TEST(RowChoice, TheOrderOfForeignKeysDecidesNothing) {
  // The first holders of the two referenced values are rivals.
  std::vector<Contender> rows = {RowAt(6, {0, 1}, {{2}, {3}}), RowAt(5, {0}),
                                 RowAt(4, {2, 4}, {{1}}),      RowAt(3, {3, 4}, {{1}}),
                                 RowAt(2, {2}, {{1}}),         RowAt(1, {3}, {{1}})};
  const Chosen expected = {true, false, true, false, false, true};
  EXPECT_EQ(ChooseRows(rows), expected);
  std::swap(rows[0].dependencies[0], rows[0].dependencies[1]);
  EXPECT_EQ(ChooseRows(rows), expected);
}

TEST(RowChoice, TheSearchForAncestorsIsBounded) {
  // 2^64 ways to take parents, and the last reference needs the row's rival in each.
  std::vector<Contender> rows = {RowAt(3, {0, 1}), RowAt(2, {0, 2})};
  for (std::size_t value = 3; value <= 67; ++value) {
    rows[0].dependencies.push_back({value});
    for (uint64_t time : {0U, 1U}) {
      rows.push_back(RowAt(time, {value}, {{value == 67 ? 2U : 1U}}));
    }
  }
  const Chosen chosen = ChooseRows(rows);
  EXPECT_FALSE(chosen[0]);
  EXPECT_TRUE(chosen[1]);
  std::vector<std::size_t> given_up;
  PlanReturns({{RowAt(2, {0}, {{1}}), RowAt(1, {0, 1})}}, &given_up);  // out for certain
  PlanReturns(rows, &given_up);
  EXPECT_EQ(given_up, std::vector<std::size_t>{0});
}

TEST(RowChoice, ACycleReturnsInOneTransaction) {
  std::vector<ReturnStep> steps = PlanReturns({{RowAt(1, {0}, {{1}}), RowAt(2, {1}, {{0}})}});
  ASSERT_EQ(steps.size(), 1U);
  EXPECT_EQ(steps[0].write, (std::vector<std::size_t>{0, 1}));
}

TEST(ApplyRetries, AnErrorThatMayPassGetsBothAttemptsAndTime) {
  ApplyRetries retries;
  for (int64_t now_ms = 0; now_ms < ApplyRetries::kTimeoutMs; now_ms += 10) {
    ASSERT_FALSE(retries.NoteFailure({1, "40001", "a"}, now_ms));
  }
  EXPECT_TRUE(retries.NoteFailure({1, "40001", "a"}, ApplyRetries::kTimeoutMs));
  EXPECT_EQ(retries.ModeOf(1), ApplyMode::kLastAttempt);
  EXPECT_EQ(retries.ModeOf(2), ApplyMode::kWhole);
  EXPECT_TRUE(retries.NoteFailure({2, "40001", "a"}, 11'000)) << "it is known to last";
  EXPECT_FALSE(retries.NoteFailure({3, "40001", "b"}, 12'000));
  EXPECT_FALSE(retries.NoteFailure({3, "40001", "b"}, 100'000)) << "two attempts are too few";
  EXPECT_FALSE(retries.NoteFailure({4, "40001", "a"}, 100'000)) << "it has been forgotten";
}

TEST(ApplyRetries, AFullDiskMakesNoDeadLetters) {
  ApplyRetries retries;
  EXPECT_TRUE(retries.NoteFailure({1, "23505", "a", true}, 0));
  for (int64_t now_ms = 0; now_ms < 100'000; now_ms += 1'000) {
    ASSERT_FALSE(retries.NoteFailure({1, "53100", "b"}, now_ms));
  }
  EXPECT_EQ(retries.ModeOf(1), ApplyMode::kRowByRow);
}

}  // namespace
}  // namespace pgquorum::replication
