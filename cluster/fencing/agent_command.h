// Makes sure that the shell command of a fence agent is told the action.
//
// The programs of fence-agents (fence_*) read standard input only if they have no argument, and
// reboot unless they are given another action. A command that ignores the action would do the same
// for "status" as for "off". What a program of the user does with the action cannot be seen here.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::fencing {

// Whether a word of a command names a link to a fence_* program, or a copy of one.
using AgentFileTest = std::function<bool(const std::string& word)>;

// The command to run, with the action in "$1" and on standard input: `command`, in which each
// fence_* program with arguments has -o "$1" first. Applying it to its result changes nothing.
// 22023, which quotes nothing, if the action or the options (`has_options`) may not arrive.
Result<std::string> CommandWithAction(std::string_view command, bool has_options,
                                      const AgentFileTest& is_agent_file = {});

}  // namespace pgquorum::fencing

#include "base/pure.h"
