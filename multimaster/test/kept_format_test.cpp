// What is kept beside a row, as bytes.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "multimaster/conflict/kept.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

TEST(KeptFormat, HasTheColumnsOfTheTable) {
  Version version;
  version.stamp = {Hlc(5), {SiteId(1), 1}};
  version.dot = DotOf(version.stamp);
  version.image = {Value::Of("1"), Value::Of("dropped")};
  version.before = version.image;
  RowState state;
  state.versions = {version};
  state.seen.Raise(version.dot);
  Image fresh = {Value::Null(), Value::Null(), Value::Of("default")};
  Result<std::string> bytes =
      Reshape({0, Stamp(), EncodeState(state)}, nullptr, fresh, {false, true, false});
  ASSERT_TRUE(bytes.ok());
  RowState reshaped = DecodeState(bytes.value()).value();
  Image expected = {Value::Of("1"), Value::Null(), Value::Of("default")};
  EXPECT_EQ(reshaped.versions.at(0).image, expected);
  EXPECT_EQ(reshaped.versions.at(0).before, expected);
  EXPECT_FALSE(Reshape({0, Stamp(), "damaged"}, nullptr, fresh, {false, true, false}).ok());
}

TEST(KeptFormat, MarksAloneWhereTheRowHasAllValues) {
  const crdt::FoldTable no_folds;
  TablePolicy policy;
  policy.columns = 2;
  policy.column_level = true;
  Surroundings around{policy, Stamp(), no_folds, StableLine()};
  auto at = [](uint64_t time) { return Stamp{Hlc(time), {SiteId(1), 1}}; };
  TableRow row{1, at(10), {Value::Of(std::string(100, 'x')), Value::Of("10")}, {}};
  RowState state = Load(nullptr, &row, around).value();
  auto update = [&](uint32_t time, const Kept* kept) {
    row = {time, at(time), {row.image[0], Value::Of(std::to_string(time))}, {}};
    Change change =
        Write(Operation::kUpdate, "", state, row.image, {}, DotOf(row.stamp), row.stamp, around);
    state = Decide(state, change, around).value().after;
    return ToKeep(kept, state, &row, around).value();
  };
  Kept kept{20, at(20), update(20, nullptr).value()};
  EXPECT_EQ(kept.state.size(), 1 + 2 * kStampSize);
  EXPECT_EQ(update(30, &kept), std::nullopt);
  EXPECT_EQ(Load(&kept, &row, around).value().marks, state.marks);
  EXPECT_EQ(Shrink(kept, &row, Hlc(15), around).value(), std::nullopt);
  EXPECT_EQ(Shrink(kept, &row, Hlc(25), around).value(), kept.state);
  EXPECT_EQ(Shrink(kept, &row, Hlc(35), around).value(), "");
  kept.state.pop_back();
  EXPECT_FALSE(Load(&kept, &row, around).ok());
}

TEST(KeptFormat, DamageIsRefused) {
  const crdt::FoldTable no_folds;
  TablePolicy policy;
  policy.columns = 1;
  policy.strategy = Strategy::kMultiValue;
  Surroundings around{policy, Stamp(), no_folds, StableLine()};
  Stamp stamp{Hlc(20), {SiteId(2), 1}};
  Change removal = Write(Operation::kDelete, "", RowState(), {}, {}, DotOf(stamp), stamp, around);
  RowState state = StateOf(removal, policy.shape());
  std::string bytes = ToKeep(nullptr, state, nullptr, around).value().value();
  EXPECT_TRUE(Load(std::make_unique<Kept>(Kept{0, stamp, bytes}).get(), nullptr, around).ok());
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    Kept cut{0, stamp, bytes.substr(0, i)};
    EXPECT_EQ(Load(&cut, nullptr, around).status().sqlstate(), "RX200") << i;
  }
  Kept longer{0, stamp, bytes + "x"};
  EXPECT_FALSE(Load(&longer, nullptr, around).ok());
}

}  // namespace
}  // namespace pgquorum::replication
