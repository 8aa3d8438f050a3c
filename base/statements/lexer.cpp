#include "base/statements/lexer.h"

#include "base/sql_comments.h"
#include "base/text.h"

#include "base/pure.h"

namespace pgquorum::statements {
namespace {

bool IsWordCharacter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         static_cast<unsigned char>(c) >= 0x80;
}

Token ReadQuoted(std::string_view text, std::size_t begin) {
  const char quote = text[begin];
  std::string value;
  for (std::size_t at = begin + 1; at < text.size(); ++at) {
    if (text[at] == quote && (++at == text.size() || text[at] != quote)) {
      return {TokenKind::kQuoted, value, begin, at};
    }
    value += text[at];
  }
  return {TokenKind::kInvalid, quote == '"' ? "quoted identifier" : "quoted string", begin,
          text.size()};
}

Token ReadToken(std::string_view text, std::size_t begin) {
  if (text[begin] == '\'' || text[begin] == '"') {
    return ReadQuoted(text, begin);
  }
  if (text.substr(begin).starts_with("/*")) {
    return {TokenKind::kInvalid, "/* comment", begin, text.size()};
  }
  std::size_t end = begin;
  while (end < text.size() && IsWordCharacter(text[end])) {
    ++end;
  }
  return end == begin
             ? Token{TokenKind::kSymbol, std::string(1, text[begin]), begin, begin + 1}
             : Token{TokenKind::kWord, AsciiLower(text.substr(begin, end - begin)), begin, end};
}

}  // namespace

bool Token::Is(std::string_view spelling) const {
  return (kind == TokenKind::kWord || kind == TokenKind::kSymbol) && text == AsciiLower(spelling);
}

std::vector<Token> Tokenize(std::string_view text) {
  std::vector<Token> tokens;
  for (std::size_t at = SkipBlanksAndComments(text, 0); at < text.size();
       at = SkipBlanksAndComments(text, tokens.back().end)) {
    tokens.push_back(ReadToken(text, at));
  }
  tokens.push_back({TokenKind::kEnd, "", text.size(), text.size()});
  return tokens;
}

}  // namespace pgquorum::statements
