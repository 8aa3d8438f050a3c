#include "cachefusion/storage/mount_options.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

namespace pgquorum::fusion {
namespace {

TEST(MountOptions, TheInnermostMountOfNfsMustCacheNothing) {
  const std::string table = ::testing::TempDir() + "mounts-" + std::to_string(getpid());
  std::ofstream(table) << "s:/a /srv/a\\040b nfs4 rw,hard,noacl,lookupcache=none 0 0\n"
                          "/dev/sda / ext4 rw 0 0\n"
                          "s:/n /nfs nfs rw,hard,noac 0 0\n"
                          "s:/s /soft nfs4 rw,soft,noac,lookupcache=none 0 0\n"
                          "s:/g /nfs/good nfs4 rw,hard,noac,lookupcache=none,addr=::1 0 0\n";
  for (const char* safe : {"/srv", "/nfs2", "/nfs/good", "/nfs/good/fusion"}) {
    EXPECT_TRUE(CheckMountOptions(safe, table).ok()) << safe;
  }
  for (const char* unsafe : {"/srv/a b", "/nfs", "/nfs/goods", "/soft/fusion"}) {
    EXPECT_EQ(CheckMountOptions(unsafe, table).sqlstate(), "55000") << unsafe;
  }
  std::filesystem::remove(table);
}

}  // namespace
}  // namespace pgquorum::fusion
