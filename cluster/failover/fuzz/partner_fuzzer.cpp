// The messages between two clusters, from any bytes: no crash, and no name that is not a name.
#include "base/check.h"
#include "cluster/failover/partner_status.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::failover;
  const std::string input = "\1" + std::string(bytes, bytes + size);
  if (const auto status = DecodePartnerStatus(input); status.ok()) {
    PGQUORUM_CHECK(DecodePartnerStatus(Encode(status.value())).ok());
  }
  if (const auto request = DecodePartnerRequest(input); request.ok()) {
    // Not the input itself: the keys of a map may come in any order, and repeat.
    const std::string encoded = Encode(request.value());
    const auto again = DecodePartnerRequest(encoded);
    PGQUORUM_CHECK(again.ok() && Encode(again.value()) == encoded);
    ClusterState state;
    const CreateCluster own{"own", 1, 1, 1, {"node1", "host", 1, "host", 2}, Timeline(1)};
    state.Apply(1, CreateStandbyCluster{own, request.value().cluster});
    for (const auto& [id, node] : state.partner().nodes) {
      PGQUORUM_CHECK(PartnerAlias(id, node.name).find_first_of("/.' \n") == std::string::npos);
    }
  }
  return 0;
}
