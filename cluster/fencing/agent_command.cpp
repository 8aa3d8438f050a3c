#include "cluster/fencing/agent_command.h"

#include <algorithm>
#include <array>
#include <functional>
#include <set>
#include <span>

#include "cluster/fencing/shell_words.h"

#include "base/pure.h"

namespace pgquorum::fencing {
namespace {

using Words = std::span<const ShellWord>;

constexpr std::string_view kAgentPrefix = "fence_";
// They pass their standard input on to the program that they name.
constexpr std::array<std::string_view, 10> kLaunchers = {
    "bash", "doas", "env", "exec", "nice", "perl", "python3", "sh", "sudo", "timeout"};

Status Unsafe(const std::string& detail, const std::string& hint) {
  return Status::Error("22023", "the command of the fence agent might do another action than asked")
      .WithDetail(detail)
      .WithHint(hint);
}

Status UnsafeArguments(const std::string& detail) {
  return Unsafe(detail,
                "Name the program alone, and pass its settings in \"options\" and \"secret\".");
}

std::string_view BaseName(const ShellWord& word) {
  return std::string_view(word.text).substr(word.text.rfind('/') + 1);
}

bool IsScript(const ShellWord& word) {
  return word.text.find_first_of(" \t\n") != std::string::npos;
}

bool IsAssignment(const ShellWord& word) {
  return word.text.find('=') < word.text.find('/');
}

bool IsAgent(const ShellWord& word) {
  return word.is_agent;
}

ShellScript SplitAndMarkAgents(std::string_view text, const AgentFileTest& is_agent_file) {
  ShellScript script = SplitShellScript(text);
  for (std::vector<ShellWord>& words : script.commands) {
    for (ShellWord& word : words) {
      const bool named = BaseName(word).starts_with(kAgentPrefix) && !IsScript(word);
      word.is_agent = !IsAssignment(word) && (named || (is_agent_file && is_agent_file(word.text)));
    }
  }
  return script;
}

bool IsAction(std::string_view text) {
  return text == "$1" || text == "${1}";
}

// The number of words of a leading -o "$1", in any of its spellings.
std::size_t ActionOptionLength(Words words) {
  const std::string_view first = words.front().text;
  for (const std::string_view name : {"--action=", "-o"}) {
    if (first.starts_with(name) && IsAction(first.substr(name.size()))) {
      return words.front().has_action ? 1 : 0;
    }
  }
  const bool has_value = words.size() > 1 && IsAction(words[1].text) && words[1].has_action;
  return has_value && (first == "-o" || first == "--action") ? 2 : 0;
}

// Short options can be joined (-vo), and long ones abbreviated.
bool MayBeActionOption(std::string_view text) {
  if (text.starts_with("--")) {
    return std::string_view("--action").starts_with(text.substr(0, text.find('=')));
  }
  return text.starts_with('-') && text.find('o') != std::string_view::npos;
}

Status CheckArguments(Words arguments, bool has_options) {
  if (has_options) {
    return UnsafeArguments("With arguments, a fence_* program ignores \"options\" and \"secret\".");
  }
  while (!arguments.empty()) {
    const ShellWord& word = arguments.front();
    const std::size_t length = ActionOptionLength(arguments);
    if (length == 0 && MayBeActionOption(word.text)) {
      return UnsafeArguments("An argument may be the option -o or --action with a fixed action.");
    }
    if (length == 0 && word.has_action) {
      return UnsafeArguments(
          "A fence_* program, also under another name, takes the action only as -o \"$1\".");
    }
    if (word.may_split) {
      return UnsafeArguments("An expansion outside of double quotes may add options.");
    }
    arguments = arguments.subspan(std::max<std::size_t>(length, 1));
  }
  return Status::Ok();
}

// From the program on: without assignments, launchers and their options.
Words WithoutLaunchers(Words words) {
  bool launched = false;
  while (words.size() > 1) {
    const ShellWord& word = words.front();
    const bool launches = std::ranges::find(kLaunchers, BaseName(word)) != kLaunchers.end();
    const bool is_option = launched && word.text.find_first_of("-0123456789") == 0;
    if (!launches && !is_option && !IsAssignment(word)) {
      break;
    }
    launched |= launches;
    words = words.subspan(word.text == "-u" && words.size() > 2 ? 2 : 1);  // sudo -u USER
  }
  // Only for an agent: "ssh host poweroff" looks like any other program.
  const bool remote = words.size() > 2 && BaseName(words[0]) == "ssh" && IsAgent(words[2]);
  return remote ? words.subspan(2) : words;
}

// In a quoted command, as for ssh or sh -c, an agent needs the action first: none can be added.
bool HidesUnsafeAgent(const ShellWord& word, bool has_options, const AgentFileTest& is_agent_file) {
  if (!IsScript(word)) {
    return false;
  }
  return std::ranges::any_of(
      SplitAndMarkAgents(word.text, is_agent_file).commands, [&](Words words) {
        const auto agent = std::ranges::find_if(words, IsAgent);
        if (agent == words.end()) {
          return false;
        }
        const Words arguments(agent + 1, words.end());
        return !word.has_action || arguments.empty() || ActionOptionLength(arguments) == 0 ||
               !CheckArguments(arguments, has_options).ok();
      });
}

// Whether a simple command runs an agent that needs -o "$1" as its first argument. Anywhere else
// that could be taken as the value of another option.
Result<bool> LacksActionOption(Words words, bool gets_input, bool has_options,
                               const AgentFileTest& is_agent_file) {
  const Status not_first = UnsafeArguments("Here, -o \"$1\" must follow the fence_* program.");
  const auto agent = std::ranges::find_if(words, IsAgent);
  if (std::any_of(words.begin(), agent, [&](const ShellWord& word) {
        return HidesUnsafeAgent(word, has_options, is_agent_file);
      })) {
    return not_first;
  }
  if (agent == words.end() || (agent + 1 == words.end() && gets_input)) {
    return false;
  }
  const Words arguments(agent + 1, words.end());
  if (arguments.empty()) {
    return UnsafeArguments("The fence_* program may not get the command's standard input.");
  }
  if (const Status checked = CheckArguments(arguments, has_options); !checked.ok()) {
    return checked;
  }
  const bool lacks = ActionOptionLength(arguments) == 0;
  // Behind an unknown program, the word may as well be the name of a file.
  if (lacks && !IsAgent(WithoutLaunchers(words).front())) {
    return not_first;
  }
  return lacks;
}

}  // namespace

Result<std::string> CommandWithAction(std::string_view command, bool has_options,
                                      const AgentFileTest& is_agent_file) {
  const ShellScript script = SplitAndMarkAgents(command, is_agent_file);
  const bool gets_input = script.commands.size() == 1 && !script.diverts_input;
  bool uses_action = false;
  bool all_are_told = !script.commands.empty();
  std::set<std::size_t, std::greater<>> insertions;
  for (const Words words : script.commands) {
    const Result<bool> lacks = LacksActionOption(words, gets_input, has_options, is_agent_file);
    if (!lacks.ok()) {
      return lacks.status();
    }
    const Words program = WithoutLaunchers(words);
    if (lacks.value()) {
      insertions.insert(program.front().end);
    }
    const bool is_alone = program.size() == 1 && (words.size() == 1 || !IsScript(program.front()));
    all_are_told &= IsAgent(program.front()) || (gets_input && is_alone);
    uses_action |= std::ranges::any_of(words, &ShellWord::has_action);
  }
  if (!script.complete || (!uses_action && !all_are_told)) {
    return Unsafe(script.complete ? "It runs a program that may not get the action."
                                  : "A quote or a parenthesis is not closed.",
                  "Pass the action as \"$1\", or name a script that reads it from standard input.");
  }
  std::string result(command);
  for (const std::size_t offset : insertions) {
    result.insert(offset, " -o \"$1\"");
  }
  return result;
}

}  // namespace pgquorum::fencing
