#include "cluster/identity/timelines.h"

#include <gtest/gtest.h>

namespace pgquorum::identity {
namespace {

constexpr Timelines kOnThree = {.judged = 3};

TEST(Timelines, ADirectoryThatIsNewToTheNodeIsTakenAsItIs) {
  Timelines timelines;
  EXPECT_EQ(timelines.Judge({.newest = 3, .wrote_on = 3}), Origin::kAccountedFor);
  EXPECT_EQ(timelines, kOnThree);
  // Killed before recovery had changed the control file.
  EXPECT_EQ(timelines.Judge({.newest = 3, .wrote_on = 3}), Origin::kAccountedFor);
}

TEST(Timelines, WhatAStandbyReceivedCounts) {
  Timelines timelines = kOnThree;
  EXPECT_EQ(timelines.Judge({.newest = 5, .standby_signal = true}), Origin::kAccountedFor);
  // Somebody removed the signal file, in the hope of a primary.
  EXPECT_EQ(timelines.Judge({.newest = 6, .marked = 6}), Origin::kAccountedFor);
  EXPECT_EQ(timelines.foreign, 0U);
}

TEST(Timelines, AnOrderedPromotionCountsHoweverFarItGot) {
  for (LastLife life : {LastLife{.newest = 3}, {.newest = 7}, {.newest = 7, .wrote_on = 7}}) {
    Timelines timelines = kOnThree;
    timelines.Order(7);
    EXPECT_EQ(timelines.Judge(life), Origin::kAccountedFor);
    EXPECT_EQ(timelines.foreign, 0U);
  }
}

TEST(Timelines, APromotionByHandIsFoundWithOrWithoutTheSignalFile) {
  for (bool put_back : {false, true}) {
    Timelines timelines = kOnThree;
    timelines.Order(7);  // which never happened
    EXPECT_EQ(timelines.Judge({.newest = 4, .wrote_on = 4, .standby_signal = put_back}),
              Origin::kByHand);
    EXPECT_EQ(timelines.foreign, 4U);
  }
}

TEST(Timelines, APromotionThatDidNotEndIsDoubtful) {
  Timelines timelines = kOnThree;
  EXPECT_EQ(timelines.Judge({.newest = 4, .marked = 3}), Origin::kDoubtful);
  EXPECT_EQ(timelines.foreign, 4U);
}

TEST(Timelines, TheFirstForeignOneStaysUntilAnOrder) {
  Timelines timelines = kOnThree;
  timelines.Judge({.newest = 4, .wrote_on = 4});
  timelines.Judge({.newest = 4, .standby_signal = true, .marked = 4});
  timelines.Judge({.newest = 5, .wrote_on = 5, .marked = 4});
  EXPECT_EQ(timelines.foreign, 4U);
  timelines.Order(6);
  EXPECT_EQ(timelines.foreign, 0U);
}

TEST(Timelines, TheFileIsChecked) {
  const Timelines timelines = {5, 2, 4};
  std::string text = timelines.Format();
  EXPECT_EQ(Timelines::Parse(text).value(), timelines);
  text.replace(text.find("foreign = 4"), 11, "foreign = 0");
  EXPECT_EQ(Timelines::Parse(text).status().sqlstate(), "XX001");
}

}  // namespace
}  // namespace pgquorum::identity
