// Any value for any setting: what the proposer accepts, the state machine accepts too.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/failover/setting_change.h"
#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"
#include "cluster/failover/test/fixture.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::failover;
  const std::string value(bytes, bytes + size);
  PGQUORUM_CHECK(LoggableLength("alter" + value) <= size + 5);
  (void)CheckFileLine(value);
  Log log;
  log.Group();
  const auto& settings = Settings::All();
  const std::string_view chosen = settings[size == 0 ? 0 : bytes[size - 1] % settings.size()]->name;
  for (const std::string_view name :
       {chosen, {"pgquorum.min_quorum_size"}, {"pgquorum.preferred_standbys"}}) {
    if (const auto plan = PlanSettingChange(log.state, name, value.substr(0, size - 1));
        plan.ok()) {
      PGQUORUM_CHECK(log.Apply(plan.value().entry).status.ok());
    }
  }
  return 0;
}
