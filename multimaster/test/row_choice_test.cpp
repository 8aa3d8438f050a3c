#include "multimaster/conflict/row_choice.h"

#include <gtest/gtest.h>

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
