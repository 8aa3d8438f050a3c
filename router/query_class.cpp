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

}  // namespace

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
  return SkipBlanksAndComments(sql, sql.starts_with(';') ? 1 : 0) == sql.size();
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
