#include <algorithm>

#include "cli/text/help.h"

namespace pgquorum::cli {
namespace {

constexpr char kBash[] = R"sh(# Completion of pgquorum for bash.
_pgquorum() {
  local word
  COMPREPLY=()
  while IFS=$'\t' read -r word _; do
    COMPREPLY+=("$word")
  done < <("${COMP_WORDS[0]}" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _pgquorum pgquorum
)sh";

constexpr char kZsh[] = R"sh(#compdef pgquorum
_pgquorum() {
  local -a lines
  lines=(${(f)"$("${words[1]}" __complete "${(@)words[2,CURRENT]}" 2>/dev/null)"})
  lines=("${(@)lines/$'\t'/:}")
  if [[ -n ${lines[1]} ]]; then _describe pgquorum lines; else _files; fi
}
if [[ ${funcstack[1]} == _pgquorum ]]; then _pgquorum "$@"; else compdef _pgquorum pgquorum; fi
)sh";

constexpr char kFish[] = R"sh(# Completion of pgquorum for fish.
function __pgquorum_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l lines (command $words[1] __complete $words[2..] "$current" 2>/dev/null)
    if set -q lines[1]
        printf '%s\n' $lines
    else
        __fish_complete_path "$current"
    end
end
complete -c pgquorum -f -a '(__pgquorum_complete)'
)sh";

template <typename Help>
const Help* FindByName(const std::vector<Help>& all, const std::string& name) {
  const auto found = std::find_if(all.begin(), all.end(), [&name](const Help& help) {
    return std::count(help.names.begin(), help.names.end(), name) > 0;
  });
  return found == all.end() ? nullptr : &*found;
}

const OptionHelp* FindPositional(const CommandHelp& command, std::size_t index) {
  for (const OptionHelp& option : command.options) {
    if (!option.positional.empty() && index-- == 0) {
      return &option;
    }
  }
  return nullptr;
}

}  // namespace

std::string CompleteWord(const CommandHelp& program, const std::vector<std::string>& words) {
  const CommandHelp* command = &program;
  const OptionHelp* value_of = nullptr;
  std::size_t positionals = 0;
  for (std::size_t i = 0; i + 1 < words.size(); ++i) {
    if (value_of != nullptr) {
      value_of = words[i] == "=" ? value_of : nullptr;  // bash splits --name=value into three
    } else if (words[i].starts_with('-')) {
      const OptionHelp* option = FindByName(command->options, words[i]);
      value_of = option != nullptr && option->takes_value ? option : nullptr;
    } else if (const CommandHelp* below = FindByName(command->commands, words[i])) {
      command = below;
    } else {
      ++positionals;
    }
  }
  const std::string begun = words.empty() ? "" : words.back();
  std::string lines;
  const auto offer = [&](const std::vector<std::string>& names, const std::string& description) {
    for (const std::string& name : names) {
      if (name.starts_with(begun)) {
        lines.append(name).append("\t").append(description).append("\n");
      }
    }
  };
  if (value_of != nullptr) {
    offer(value_of->choices, "");
  } else if (begun.starts_with('-')) {
    for (const OptionHelp& option : command->options) {
      offer(option.names, option.description);
    }
  } else if (const OptionHelp* positional = FindPositional(*command, positionals)) {
    offer(positional->choices, "");
  } else {
    for (const CommandHelp& below : command->commands) {
      offer(below.names, below.description);
    }
  }
  return lines;
}

std::optional<std::string> CompletionScript(std::string_view shell) {
  const char* script = shell == "bash" ? kBash : shell == "zsh" ? kZsh : nullptr;
  script = shell == "fish" ? kFish : script;
  return script == nullptr ? std::nullopt : std::optional<std::string>(script);
}

}  // namespace pgquorum::cli
