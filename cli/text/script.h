// Splits an SQL script into statements, by PostgreSQL's lexical rules.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::cli {

struct ScriptStatement {
  std::string_view text;       // from its first token to its last, without the semicolon
  std::size_t line = 1;        // of the first token
  bool needs_execute = false;  // PostgreSQL has no grammar for it; system.execute() has
};

// Finds no errors: an unterminated quote or comment runs to the end, and the server reports it.
class ScriptReader {
 public:
  explicit ScriptReader(std::string_view script) : script_(script) {}

  // `standard_strings` is standard_conforming_strings, which the previous statement may have set.
  std::optional<ScriptStatement> Next(bool standard_strings = true);

 private:
  bool At(std::string_view text) const { return script_.substr(at_).starts_with(text); }
  void SkipBlanks();  // and comments
  void SkipQuoted(char quote, bool backslash_escapes);
  bool SkipDollarQuoted();
  // Moves over one token. Returns it in lower case if it is a word or a single character.
  std::string ReadToken(bool standard_strings);

  std::string_view script_;
  std::size_t at_ = 0;
  std::size_t counted_to_ = 0;  // line_ is the line of this position
  std::size_t line_ = 1;
};

}  // namespace pgquorum::cli
