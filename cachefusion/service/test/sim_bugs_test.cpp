#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "cachefusion/service/sim/world.h"

namespace pgquorum::fusion::instances_sim {
namespace {

void StopAtFirstFailure(const std::string& defect) {
  WorldBugs bugs;
  if (EnableBug(defect, bugs)) {
    PGQUORUM_CHECK((pgquorum::sim::FirstFailure<World, Coverage>(bugs, 100)) == 0);
  }
}

TEST(SimulatedInstances, ShowEveryInjectedBug) {
  for (const std::string& defect : BugNames()) {
    SCOPED_TRACE(defect);
    // With two holders of a page, an invariant of the service may fail before a promise does.
    if (defect == "whole-extent-taken" || defect == "ceded-grants-kept" ||
        defect == "grants-outlive-epoch") {
      EXPECT_DEATH(StopAtFirstFailure(defect), "invariant violated");
    } else {
      pgquorum::sim::ExpectCaught<World, Coverage>(defect, EnableBug, 1000);
    }
  }
}

}  // namespace
}  // namespace pgquorum::fusion::instances_sim
