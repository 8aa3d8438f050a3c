#include "cluster/statements/lexer.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::statements {
namespace {

constexpr std::size_t kUnclosed = std::string_view::npos;

bool IsWordCharacter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         static_cast<unsigned char>(c) >= 0x80;
}

std::size_t EndOfBlockComment(std::string_view text, std::size_t at) {
  for (std::size_t depth = 0; at < text.size();) {
    const std::string_view pair = text.substr(at, 2);
    if (pair != "/*" && pair != "*/") {
      ++at;
      continue;
    }
    at += 2;
    depth = pair == "/*" ? depth + 1 : depth - 1;
    if (depth == 0) {
      return at;
    }
  }
  return kUnclosed;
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
             : Token{TokenKind::kWord, LowerCase(text.substr(begin, end - begin)), begin, end};
}

// Stops at a comment that is not closed.
std::size_t SkipSpaceAndComments(std::string_view text, std::size_t at) {
  for (;;) {
    at = std::min(text.find_first_not_of(" \t\n\r\f\v", at), text.size());
    if (text.substr(at).starts_with("--")) {
      at = text.find_first_of("\n\r", at);
    } else if (text.substr(at).starts_with("/*") && EndOfBlockComment(text, at) != kUnclosed) {
      at = EndOfBlockComment(text, at);
    } else {
      return at;
    }
  }
}

}  // namespace

bool Token::Is(std::string_view spelling) const {
  return (kind == TokenKind::kWord || kind == TokenKind::kSymbol) && text == LowerCase(spelling);
}

std::vector<Token> Tokenize(std::string_view text) {
  std::vector<Token> tokens;
  for (std::size_t at = SkipSpaceAndComments(text, 0); at < text.size();
       at = SkipSpaceAndComments(text, tokens.back().end)) {
    tokens.push_back(ReadToken(text, at));
  }
  tokens.push_back({TokenKind::kEnd, "", text.size(), text.size()});
  return tokens;
}

std::string LowerCase(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  return lower;
}

}  // namespace pgquorum::statements
