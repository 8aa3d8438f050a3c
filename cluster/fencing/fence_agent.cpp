#include "cluster/fencing/fence_agent.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <utility>

#include "base/bytes.h"
#include "base/program_output.h"
#include "base/text.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::fencing {
namespace {

constexpr uint8_t kAgentVersion = 1;
constexpr std::size_t kMaxAgentBytes = failover::kMaxTextLength;
constexpr std::string_view kMask = "********";
// "option" is the agents' old name for "action".
constexpr std::array<std::string_view, 3> kReservedNames = {"action", "nodename", "option"};
constexpr std::array<std::string_view, 9> kSecretEndings = {
    "api_key",  "apikey", "community",  "hexadecimal_kg", "passwd",
    "password", "secret", "secret_key", "token"};

// A one-dimensional array as array_out() writes it.
std::optional<std::vector<std::string>> SplitArray(std::string_view text) {
  if (text.size() < 2 || text.front() != '{' || text.back() != '}') {
    return std::nullopt;
  }
  text = text.substr(1, text.size() - 2);
  std::vector<std::string> elements(text.empty() ? 0 : 1);
  bool quoted = false;
  bool escaped = false;
  for (const char c : text) {
    if (!escaped && c == '"') {
      quoted = !quoted;
    } else if (!quoted && c == ',') {
      elements.emplace_back();
    } else if (escaped || c != '\\') {
      elements.back() += c;
    }
    escaped = !escaped && c == '\\';
  }
  return quoted || escaped ? std::nullopt : std::optional(elements);
}

std::string_view OptionName(std::string_view option) {
  return option.substr(0, option.find('='));
}

bool IsWellFormed(std::string_view option) {
  const std::string_view name = OptionName(option);
  const auto in_name = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
           c == '-';
  };
  const auto control = [](char c) { return static_cast<unsigned char>(c) < ' '; };
  return !name.empty() && name.size() < option.size() && std::ranges::all_of(name, in_name) &&
         std::ranges::none_of(option, control);
}

bool LooksSecret(std::string_view option) {
  std::string name = AsciiLower(OptionName(option));
  std::ranges::replace(name, '-', '_');
  const bool has_login = name == "proxy" && option.find('@') != std::string_view::npos;
  return has_login || std::ranges::any_of(kSecretEndings, [&](std::string_view ending) {
           return name.ends_with(ending);
         });
}

// As the agents read it: without the blanks and double quotes around it.
std::string_view BareValue(std::string_view option) {
  const std::string_view value = option.substr(option.find('=') + 1);
  const std::size_t begin = value.find_first_not_of(" \"");
  return begin == std::string_view::npos
             ? value
             : value.substr(begin, value.find_last_not_of(" \"") + 1 - begin);
}

Result<std::vector<std::string>> ParseOptions(std::string_view literal, const std::string& list) {
  const auto options = SplitArray(literal);
  if (!options || !std::ranges::all_of(*options, IsWellFormed)) {
    return Status::Error("22023", "every element of \"" + list + "\" must be name=value")
        .WithDetail("A name has letters, digits, hyphens and underscores; a value is one line.")
        .WithHint("Write, for example, ARRAY['ip=10.0.0.11', 'username=admin'].");
  }
  return *options;
}

// The agents that are written in C ignore the case.
bool IsReserved(std::string_view name) {
  return std::ranges::find(kReservedNames, AsciiLower(name)) != kReservedNames.end();
}

}  // namespace

const char* ToString(AgentAction action) {
  constexpr std::array kNames = {"off", "on", "status"};
  return kNames.at(static_cast<std::size_t>(action));
}

Result<std::string> CommandToRun(const FenceAgent& agent, const AgentFileTest& is_agent_file) {
  for (const std::vector<std::string>* list : {&agent.options, &agent.secrets}) {
    for (const std::string& option : *list) {
      if (const std::string name(OptionName(option)); IsReserved(name)) {
        return Status::Error("22023", "option \"" + name + "\" is set by pgquorum")
            .WithHint("Leave it out.");
      }
    }
  }
  return CommandWithAction(agent.command, !agent.options.empty() || !agent.secrets.empty(),
                           is_agent_file);
}

Result<FenceAgent> MakeAgent(std::string_view command, std::string_view options,
                             std::string_view secrets, const AgentFileTest& is_agent_file) {
  if (command.find_first_not_of(" \t\r\n") == std::string_view::npos) {
    return Status::Error("22023", "the command of a fence agent must not be empty")
        .WithHint("system.drop_fence_agent() removes an agent.");
  }
  const auto shown = ParseOptions(options, "options");
  const auto hidden = ParseOptions(secrets, "secret");
  if (!shown.ok() || !hidden.ok()) {
    return shown.ok() ? hidden.status() : shown.status();
  }
  for (const std::string& option : shown.value()) {
    if (const std::string name(OptionName(option)); LooksSecret(option)) {
      return Status::Error("22023", "option \"" + name + "\" would be shown in views")
          .WithHint("Pass it in the argument \"secret\".");
    }
  }
  FenceAgent agent{std::string(command), shown.value(), hidden.value()};
  if (command.size() <= kMaxAgentBytes) {
    // Stored with the action, for a member of release 0.2.0 runs the command as it is.
    const Result<std::string> runnable = CommandToRun(agent, is_agent_file);
    if (!runnable.ok()) {
      return runnable.status();
    }
    agent.command = runnable.value();
  }
  if (Encode(agent).size() > kMaxAgentBytes) {
    return Status::Error("54000", "the fence agent's command and options are too long")
        .WithDetail("Together they may take " + std::to_string(kMaxAgentBytes) + " bytes.")
        .WithHint("Move them into a script.");
  }
  return agent;
}

std::string Encode(const FenceAgent& agent) {
  ByteWriter out;
  out.U8(kAgentVersion);
  out.Bytes(agent.command);
  for (const std::vector<std::string>* list : {&agent.options, &agent.secrets}) {
    out.U32(static_cast<uint32_t>(list->size()));
    for (const std::string& option : *list) {
      out.Bytes(option);
    }
  }
  return std::move(out).Take();
}

std::optional<FenceAgent> DecodeAgent(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t version = in.U8();
  FenceAgent agent;
  agent.command = in.Bytes(kMaxAgentBytes);
  for (std::vector<std::string>* list : {&agent.options, &agent.secrets}) {
    list->resize(in.Count(kMaxAgentBytes, sizeof(uint32_t)));
    for (std::string& option : *list) {
      option = in.Bytes(kMaxAgentBytes);
    }
  }
  return in.ok() && version == kAgentVersion ? std::optional(agent) : std::nullopt;
}

std::optional<FenceAgent> FindAgent(const failover::ClusterState& cluster, failover::NodeId node) {
  const failover::Record* record = cluster.records().Find(kAgentSpace, failover::NodeKey(node));
  std::optional<FenceAgent> agent = record == nullptr ? std::nullopt : DecodeAgent(record->value);
  if (agent) {
    // First, so that a secret of the same name still wins.
    std::vector<std::string> secrets;
    std::ranges::copy_if(agent->options, std::back_inserter(secrets), LooksSecret);
    agent->secrets.insert(agent->secrets.begin(), secrets.begin(), secrets.end());
    std::erase_if(agent->options, LooksSecret);
  }
  return agent;
}

std::string AgentInput(const FenceAgent& agent, AgentAction action, std::string_view node_name) {
  std::string input = std::string("action=") + ToString(action) + "\nnodename=";
  input.append(node_name).append("\n");
  for (const std::vector<std::string>* list : {&agent.options, &agent.secrets}) {
    for (const std::string& option : *list) {
      input.append(option).append("\n");
    }
  }
  return input;
}

std::string WithoutSecrets(const FenceAgent& agent, std::string_view output) {
  // All are marked before any is replaced: one secret may contain another.
  std::vector<bool> hidden(output.size());
  for (const std::string& secret : agent.secrets) {
    const std::string_view value = BareValue(secret);
    for (std::size_t at = output.find(value); !value.empty() && at != std::string::npos;
         at = output.find(value, at + 1)) {
      std::fill_n(hidden.begin() + static_cast<std::ptrdiff_t>(at), value.size(), true);
    }
  }
  std::string shown;
  for (std::size_t i = 0; i < output.size(); ++i) {
    if (!hidden[i]) {
      shown += output[i];
    } else if (i == 0 || !hidden[i - 1]) {
      shown += kMask;
    }
  }
  return shown;
}

std::string AgentReason(const FenceAgent& agent, std::string_view output) {
  constexpr std::string_view kUnknown = "Ignoring unknown option '";
  constexpr std::size_t kMaxNameBytes = 40;
  const std::string shown = WithoutSecrets(agent, output);
  std::string reason = ErrorReason(shown);
  if (const std::size_t at = shown.find(kUnknown); at != std::string::npos) {
    const std::string_view line =
        std::string_view(shown).substr(at + kUnknown.size(), kMaxNameBytes);
    reason += " (it does not know the option " + PrintableAscii(OptionName(line)) + ")";
  }
  return reason;
}

std::vector<std::string> SecretNames(const FenceAgent& agent) {
  std::vector<std::string> names;
  names.reserve(agent.secrets.size());
  for (const std::string& secret : agent.secrets) {
    names.emplace_back(OptionName(secret));
  }
  return names;
}

}  // namespace pgquorum::fencing
