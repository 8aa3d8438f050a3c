#include "cachefusion/service/hint.h"

#include <gtest/gtest.h>

namespace pgquorum::fusion {
namespace {

TEST(ParallelHint, GivesTheDegree) {
  const std::pair<const char*, int> cases[] = {{" /*+ PARALLEL(8) */ count(*)", 8},
                                               {"/*+parallel ( 2 )*/", 2},
                                               {"\n/*+ Parallel */ (1)", 4},
                                               {"/*+ FULL(t parallel) PARALLEL(3) */", 3},
                                               {"/*+ NO_PARALLEL PARALLEL_INDEX(2) */", 0},
                                               {"/*+ */ PARALLEL(2)", 0},
                                               {"/* PARALLEL(2) */", 0},
                                               {"/*+ (((", 0},
                                               {"", 0}};
  for (const auto& [text, dop] : cases) {
    EXPECT_EQ(ParseParallelHint(text, 4).value(), dop) << text;
  }
}

TEST(ParallelHint, RefusesOtherArguments) {
  for (const char* arguments :
       {"()", "(0)", "(-1)", "(t, 4)", "(4 5)", "(99999999999)", "(4 */)"}) {
    EXPECT_EQ(
        ParseParallelHint(std::string("/*+ PARALLEL") + arguments + " */", 4).status().sqlstate(),
        "22023")
        << arguments;
  }
}

}  // namespace
}  // namespace pgquorum::fusion
