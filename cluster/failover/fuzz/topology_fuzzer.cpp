// Tags and the records of expected nodes against any bytes: no crash, and what is accepted reads
// back as it was.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/failover/expected_nodes.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/node_tags.h"
#include "cluster/failover/test/fixture.h"
#include "cluster/failover/topology.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::failover;
  const std::string input(bytes, bytes + size);
  if (const auto node = DecodeExpectedNode("\1" + input)) {
    PGQUORUM_CHECK(Encode(*node) == "\1" + input);
  }
  if (const auto ms = ParseApplyDelayMs(input)) {
    PGQUORUM_CHECK(*ms <= INT32_MAX && ParseApplyDelayMs(std::to_string(*ms) + "ms") == ms);
  }
  Log log;
  log.Group();
  for (const std::string& name : {input, std::string(kNoSyncTag), std::string(kReplicateFromTag)}) {
    if (const auto tag = CheckTag(log.state, *log.state.FindMember(kC), name, input); tag.ok()) {
      PGQUORUM_CHECK(log.Apply(PutTag(kC, tag.value())).status.ok());
      PGQUORUM_CHECK(TagOf(log.state, kC, tag.value().name) == tag.value().value);
    }
  }
  return 0;
}
