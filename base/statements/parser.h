// Administration statements that PostgreSQL cannot parse, as calls of functions in the schema
// "system" (docs/operate/statements.md).
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/status.h"

namespace pgquorum::statements {

inline constexpr std::size_t kMaxStatementBytes = 8192;

struct Argument {
  std::string name;                 // from the grammar, never from the statement
  std::vector<std::string> values;  // exactly one, unless `is_list`
  bool is_list = false;
  std::size_t offset = 0;  // of its first byte in the statement
};

struct Call {
  std::string function;  // from the grammar
  std::vector<Argument> arguments;
};

// SET, RESET, or their ALTER SYSTEM forms: PostgreSQL parses these.
struct SettingStatement {};

struct ParseError {
  Status status;
  std::size_t offset = 0;  // in bytes
};

using Parsed = std::variant<Call, SettingStatement, ParseError>;

// One statement, with or without a final semicolon.
Parsed Parse(std::string_view text);

// Whether the statement of `script` that contains the byte at `offset` begins like one of these.
bool IsAdministrationStatement(std::string_view script, std::size_t offset);

}  // namespace pgquorum::statements

#include "base/pure.h"
