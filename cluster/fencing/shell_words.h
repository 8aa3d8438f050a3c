// Splits a command for /bin/sh into its simple commands and their words, without running anything.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::fencing {

struct ShellWord {
  std::string text;         // without quotes; expansions stand as they were written
  std::size_t end = 0;      // offset in the script
  bool has_action = false;  // the shell expands $1, $@ or $* in it
  bool may_split = false;   // it has an unquoted expansion other than $1 and $2
  bool is_agent = false;    // it names a program of fence-agents; set by agent_command.cpp
};

struct ShellScript {
  // None is empty. Redirections and comments are left out; a command substitution is a part of its
  // word, and also commands of its own.
  std::vector<std::vector<ShellWord>> commands;
  bool diverts_input = false;  // by <, | or &
  bool complete = true;        // every quote and substitution is closed
};

ShellScript SplitShellScript(std::string_view script);

}  // namespace pgquorum::fencing

#include "base/pure.h"
