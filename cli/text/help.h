// Shell completion and the manual page, both made from a description of the grammar.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::cli {

struct OptionHelp {
  std::vector<std::string> names;  // "--to", "--target"; empty for a positional argument
  std::string positional;          // its name, if it may be given by position
  std::string description;
  bool takes_value = false;
  bool required = false;
  std::string default_value;
  std::vector<std::string> choices;
};

struct CommandHelp {
  std::vector<std::string> names;  // its own, then the aliases
  std::string description;
  std::vector<OptionHelp> options;
  std::vector<CommandHelp> commands;
};

// What may stand for the last of `words`, the arguments up to the cursor: lines of the form
// "word<tab>description". Nothing where the value is free, so that the shell offers file names.
std::string CompleteWord(const CommandHelp& program, const std::vector<std::string>& words);

// The argument by which a completion script asks the program for CompleteWord().
inline constexpr char kCompleteArgument[] = "__complete";

// For bash, zsh or fish.
std::optional<std::string> CompletionScript(std::string_view shell);

// In the man(7) format.
std::string ManualPage(const CommandHelp& program, const std::string& version);

}  // namespace pgquorum::cli
