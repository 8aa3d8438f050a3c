// Tokens of administration statements. Words, quotes and comments follow SQL.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::statements {

enum class TokenKind : uint8_t {
  kWord,     // a keyword, a name or a number; in lower case
  kQuoted,   // 'text' or "name", without its quotes
  kSymbol,   // any other character
  kInvalid,  // a quote or comment that is not closed; `text` says which
  kEnd,
};

struct Token {
  TokenKind kind = TokenKind::kEnd;
  std::string text;
  std::size_t begin = 0;  // byte offsets in the statement
  std::size_t end = 0;

  // Whether it is this keyword or symbol.
  bool Is(std::string_view spelling) const;
};

// The last token is kEnd.
std::vector<Token> Tokenize(std::string_view text);

}  // namespace pgquorum::statements

#include "base/pure.h"
