// Options and records against any bytes: no crash, what is accepted survives its coding, and no
// option can add a line to the agent's input.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/text.h"
#include "cluster/failover/fence_records.h"
#include "cluster/fencing/fence_agent.h"

namespace pgquorum::fencing {
namespace {

void CheckOptions(const std::string& literal) {
  const Result<FenceAgent> made = MakeAgent("agent", "{}", literal);
  if (!made.ok()) {
    return;
  }
  const FenceAgent& agent = made.value();
  PGQUORUM_CHECK(DecodeAgent(Encode(agent)) == agent);
  PGQUORUM_CHECK(MakeAgent("agent", "{}", TextArrayLiteral(agent.secrets)).value() == agent);
  const std::string input = AgentInput(agent, AgentAction::kOff, "node1");
  const auto lines = static_cast<std::size_t>(std::ranges::count(input, '\n'));
  PGQUORUM_CHECK(lines == agent.secrets.size() + 2);
  WithoutSecrets(agent, input);
}

void CheckCommand(const std::string& command) {
  if (const Result<FenceAgent> made = MakeAgent(command, "{}", "{}"); made.ok()) {
    PGQUORUM_CHECK(CommandToRun(made.value()).value() == made.value().command);
  }
}

void CheckRecords(const std::string& bytes) {
  if (const auto agent = DecodeAgent(bytes)) {
    PGQUORUM_CHECK(bytes.starts_with(Encode(*agent)));
    AgentReason(*agent, bytes);
    AgentReason(*agent, "Ignoring unknown option '" + bytes);
  }
  if (const auto fence = failover::DecodeFence(bytes)) {
    PGQUORUM_CHECK(bytes.starts_with(Encode(*fence)));
  }
  if (const auto watchdog = failover::DecodeWatchdog(bytes)) {
    PGQUORUM_CHECK(bytes.starts_with(Encode(*watchdog)));
  }
}

}  // namespace
}  // namespace pgquorum::fencing

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using pgquorum::TextArrayLiteral;
  const std::string input(bytes, bytes + size);
  for (const std::string& literal :
       {input, "{a=" + input + "}", TextArrayLiteral({"a=" + input})}) {
    pgquorum::fencing::CheckOptions(literal);
  }
  pgquorum::fencing::CheckCommand(input);
  pgquorum::fencing::CheckCommand("fence_x " + input);
  pgquorum::fencing::CheckRecords("\1" + input);
  return 0;
}
