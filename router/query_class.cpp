#include "router/query_class.h"

#include "base/sql_comments.h"
#include "base/text.h"
#include "base/text_codes.h"
#include "router/control.h"
#include "base/statements/parser.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// Removes the next word and returns it in lower case; empty at anything but a letter.
std::string TakeWord(std::string_view& sql) {
  constexpr std::size_t kLongestKeyword = 16;
  const auto is_letter = [](char c) { return (c | 0x20) >= 'a' && (c | 0x20) <= 'z'; };
  sql.remove_prefix(SkipBlanksAndComments(sql, 0));
  while (sql.starts_with('(') || sql.starts_with(',')) {
    sql.remove_prefix(SkipBlanksAndComments(sql, 1));
  }
  std::size_t length = 0;
  while (length < sql.size() && length < kLongestKeyword && is_letter(sql[length])) {
    ++length;
  }
  std::string word = AsciiLower(sql.substr(0, length));
  sql.remove_prefix(length);
  return word;
}

bool HasReadOnlyMode(std::string_view modes) {
  bool read_only = false;
  for (std::string word = TakeWord(modes); !word.empty(); word = TakeWord(modes)) {
    read_only = word == "only" || (read_only && word != "write");
  }
  return read_only;
}

bool IsEnd(std::string_view rest) {
  return SkipBlanksAndComments(rest, rest.starts_with(';') ? 1 : 0) == rest.size();
}

}  // namespace

BlockEffect EffectOfFirst(std::string_view sql) {
  using namespace std::string_view_literals;
  const std::string word = TakeWord(sql);
  if (word == "begin"sv || word == "start"sv) {
    return BlockEffect::kBegins;
  }
  if (word != "commit"sv && word != "end"sv && word != "rollback"sv && word != "abort"sv) {
    return word == "prepare"sv ? BlockEffect::kUncertain : BlockEffect::kNone;
  }
  std::string next = TakeWord(sql);
  next = next == "work" || next == "transaction" ? TakeWord(sql) : next;
  return next.empty() && (sql.empty() || sql.starts_with(';')) ? BlockEffect::kEnds
                                                               : BlockEffect::kUncertain;
}

QueryClass Classify(std::string_view sql) {
  const std::string word = TakeWord(sql);
  if (word == "select" || word == "with" || word == "table" || word == "values" ||
      ((word == "begin" || word == "start") && HasReadOnlyMode(sql))) {
    return QueryClass::kRead;
  }
  if (word == "deallocate" || word == "discard") {
    return QueryClass::kDeallocate;
  }
  if (word == "alter" || word == "create" || word == "drop") {
    return QueryClass::kDefinition;
  }
  return word == "copy" ? QueryClass::kCopy : QueryClass::kOther;
}

bool OnlyBegins(std::string_view sql) {
  const std::string first = TakeWord(sql);
  if (first != "begin" && first != "start") {
    return false;
  }
  while (!TakeWord(sql).empty()) {
  }
  return IsEnd(sql);
}

// A semicolon in a literal counts too, which can only make the effect uncertain.
BlockEffect EffectOn(std::string_view sql) {
  constexpr int kMaxStatements = 64;
  const BlockEffect effect = EffectOfFirst(sql);
  int count = 0;
  for (std::size_t at = sql.find(';'); at != sql.npos; at = sql.find(';', at + 1)) {
    if (++count > kMaxStatements || EffectOfFirst(sql.substr(at + 1)) != BlockEffect::kNone) {
      return BlockEffect::kUncertain;
    }
  }
  return effect == BlockEffect::kEnds && MayHaveSeveral(sql) ? BlockEffect::kUncertain : effect;
}

BlockEffect Combine(BlockEffect earlier, BlockEffect later) {
  return later != BlockEffect::kNone || earlier == BlockEffect::kEnds ? BlockEffect::kUncertain
                                                                      : earlier;
}

bool MayHaveSeveral(std::string_view sql) {
  const std::size_t at = sql.find(';');
  return at != sql.npos && !IsEnd(sql.substr(at));
}

std::optional<std::string> AsExecuteCall(std::string_view sql) {
  if (Classify(sql) != QueryClass::kDefinition || sql.size() > statements::kMaxStatementBytes ||
      !statements::IsAdministrationStatement(sql, SkipBlanksAndComments(sql, 0))) {
    return std::nullopt;
  }
  // Hexadecimal stays text in every client encoding.
  return std::string(kExecutePrefix) + "pg_catalog.decode('" + ToHex(sql) +
         "', 'hex'), pg_catalog.pg_client_encoding()))";
}

}  // namespace pgquorum::router
