#include "cli/setup/address_checks.h"

#include <algorithm>
#include <cerrno>
#include <utility>

#include "base/runtime/listeners.h"
#include "base/text.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

// Who writes one of these means this machine alone.
bool IsLiteralOrLocalhost(const std::string& host) {
  const std::string name = "." + AsciiLower(host) + ".";
  return name.find_first_not_of("0123456789.") == std::string::npos ||
         name.find(':') != std::string::npos || name.find(".localhost.") != std::string::npos;
}

}  // namespace

Status CheckNotLoopback(const identity::NodeIdentity& node) {
  for (const auto& [option, endpoint] :
       {std::pair("--listen", node.listen), {"--raft", node.raft}}) {
    if (IsLiteralOrLocalhost(endpoint.host)) {
      continue;
    }
    const auto addresses = ResolveListenAddresses(endpoint.host, endpoint.port);
    if (addresses.ok() && std::ranges::all_of(addresses.value(), IsLoopbackAddress)) {
      return WrongState(std::string("the host of ") + option + ", \"" + endpoint.host +
                        "\", is a loopback address on this machine")
          .WithDetail("The node would listen only there, and no other machine could reach it.")
          .WithHint(
              "Give the name its network address in /etc/hosts, or use that address instead.");
    }
  }
  return Status::Ok();
}

void WarnOfLoopback(const identity::NodeIdentity& node) {
  if (const Status status = CheckNotLoopback(node); !status.ok()) {
    Warn(status.message() + ", so no other machine can reach the node. " + status.hint());
  }
}

bool IsOnAnotherMachine(const identity::Endpoint& endpoint) {
  const auto addresses = ResolveListenAddresses(endpoint.host, 0);
  return addresses.ok() && std::ranges::all_of(addresses.value(), [](const ListenAddress& address) {
           return !IsLoopbackAddress(address) && ProbeListenAddress(address) != 0;
         });
}

std::optional<int> ProbeEndpoint(const identity::Endpoint& endpoint) {
  const auto addresses = ResolveListenAddresses(endpoint.host, endpoint.port);
  return addresses.ok() ? std::optional(ProbeListenAddress(addresses.value().front()))
                        : std::nullopt;
}

std::string TakenRaftPort(const identity::NodeIdentity& node) {
  return ProbeEndpoint(node.raft) == EADDRINUSE
             ? "another program has the Raft address " + node.raft.Format()
             : "";
}

}  // namespace pgquorum::cli
