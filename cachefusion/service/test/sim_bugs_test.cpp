#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "cachefusion/service/sim/world.h"

namespace pgquorum::fusion::instances_sim {
namespace {

TEST(SimulatedInstances, ShowEveryInjectedBug) {
  for (const std::string& defect : BugNames()) {
    SCOPED_TRACE(defect);
    pgquorum::sim::ExpectCaught<World, Coverage>(defect, EnableBug, 1000);
  }
}

}  // namespace
}  // namespace pgquorum::fusion::instances_sim
