#include "cachefusion/storage/locations.h"

#include <gtest/gtest.h>

namespace pgquorum::fusion {
namespace {

TEST(Locations, AreFreeNamesInTheStorage) {
  EXPECT_EQ(ParseLocations("/mnt/s", "", "").value(), Locations());
  EXPECT_EQ(ParseLocations("/mnt/s/", "/mnt/s/ocr", "voting").value(),
            (Locations{"ocr", "voting"}));
  for (const char* wrong : {"/mnt/socr", "/mnt/s/", "/mnt/s/../ocr", "a/b", "votes", "lock",
                            "shipped", "locations", "control-01"}) {
    EXPECT_EQ(ParseLocations("/mnt/s", wrong, "").status().sqlstate(), "22023") << wrong;
  }
}

}  // namespace
}  // namespace pgquorum::fusion
