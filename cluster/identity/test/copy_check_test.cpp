#include "cluster/identity/copy_check.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "base/test/scratch.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/mark.h"

namespace pgquorum::boot {
namespace {

class CopyCheckTest : public testing::Test {
 protected:
  void SetUp() override {
    std::filesystem::create_directory(state_);
    for (const std::string& directory : {data_, copy_}) {
      std::filesystem::create_directory(directory);
      ASSERT_TRUE(
          identity::Save(directory + "/pgquorum.member", identity::Marker{9, 1, state_}).ok());
    }
  }

  ScratchDirectory scratch_;
  const std::string data_ = scratch_.path() + "/data";
  const std::string copy_ = scratch_.path() + "/copy";
  const std::string state_ = data_ + ".pgquorum";
};

TEST_F(CopyCheckTest, TheRecordedDirectoryIsTheOriginalUnderAnyName) {
  ASSERT_TRUE(RecordDataDirectory(state_, copy_).ok());
  std::filesystem::create_directory_symlink(copy_, scratch_.path() + "/link");
  EXPECT_EQ(FindOriginal(state_, scratch_.path() + "/link"), std::nullopt);
  EXPECT_EQ(FindOriginal(state_, data_), copy_);
}

TEST_F(CopyCheckTest, AMovedDirectoryIsNoCopyButABaseBackupIs) {
  ASSERT_TRUE(RecordDataDirectory(state_, data_).ok());
  std::filesystem::remove_all(data_);
  EXPECT_EQ(FindOriginal(state_, copy_), std::nullopt);
  ASSERT_TRUE(identity::WriteFileDurably(copy_ + "/backup_label", "").ok());
  EXPECT_EQ(FindOriginal(state_, copy_), data_);
}

TEST_F(CopyCheckTest, WithoutARecordTheStateDirectorysNameAndTheStartsDecide) {
  EXPECT_EQ(FindOriginal(state_, data_), std::nullopt);
  EXPECT_EQ(FindOriginal(state_, copy_), data_);
  ASSERT_TRUE(identity::Save(copy_ + "/pgquorum.starts", identity::Starts{1}).ok());
  EXPECT_EQ(FindOriginal(state_, copy_), std::nullopt);
}

}  // namespace
}  // namespace pgquorum::boot
