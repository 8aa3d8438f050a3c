#include "cli/text/script.h"

#include <algorithm>

#include "base/sql_comments.h"

namespace pgquorum::cli {
namespace {

// Enough for CREATE OR REPLACE FUNCTION.
constexpr std::size_t kHeadWords = 4;

bool BeginsWord(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' ||
         static_cast<unsigned char>(c) >= 0x80;
}

bool ContinuesTag(char c) {
  return BeginsWord(c) || (c >= '0' && c <= '9');
}

// Only these can hold semicolons outside of quotes and parentheses: BEGIN ATOMIC … END.
bool DefinesRoutine(const std::vector<std::string>& head) {
  const std::size_t kind = head.size() > 1 && head[1] == "or" ? 3 : 1;
  return head.size() > kind && head[0] == "create" &&
         (head[kind] == "function" || head[kind] == "procedure");
}

bool NeedsExecute(std::vector<std::string> head) {
  head.resize(kHeadWords);
  if (head[0] == "alter" && head[1] == "system") {
    return head[2] != "set" && head[2] != "reset";
  }
  return (head[0] == "alter" || head[0] == "create" || head[0] == "drop") &&
         (head[1] == "node" || head[1] == "workload" || head[1] == "alert");
}

}  // namespace

void ScriptReader::SkipBlanks() {
  at_ = SkipBlanksAndComments(script_, at_);
}

void ScriptReader::SkipQuoted(char quote, bool backslash_escapes) {
  for (++at_; at_ < script_.size(); ++at_) {
    const bool doubled = at_ + 1 < script_.size() && script_[at_ + 1] == quote;
    if ((backslash_escapes && script_[at_] == '\\') || (script_[at_] == quote && doubled)) {
      ++at_;
    } else if (script_[at_] == quote) {
      ++at_;
      return;
    }
  }
  at_ = script_.size();
}

bool ScriptReader::SkipDollarQuoted() {
  std::size_t end = at_ + 1;
  while (end < script_.size() && (end == at_ + 1 ? BeginsWord : ContinuesTag)(script_[end])) {
    ++end;
  }
  if (end == script_.size() || script_[end] != '$') {
    return false;
  }
  const std::string_view tag = script_.substr(at_, end + 1 - at_);
  const std::size_t closing = script_.find(tag, end + 1);
  at_ = closing == std::string_view::npos ? script_.size() : closing + tag.size();
  return true;
}

std::string ScriptReader::ReadToken(bool standard_strings) {
  const char first = script_[at_];
  if (first == '\'' || first == '"') {
    SkipQuoted(first, first == '\'' && !standard_strings);
    return "";
  }
  if (At("/*")) {
    at_ = script_.size();  // it is not closed
    return "";
  }
  if (first == '$' && SkipDollarQuoted()) {
    return "";
  }
  if (!BeginsWord(first)) {
    return std::string(1, script_[at_++]);
  }
  std::string word;
  for (; at_ < script_.size() && (ContinuesTag(script_[at_]) || script_[at_] == '$'); ++at_) {
    const char c = script_[at_];
    word += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  if (word == "e" && At("'")) {
    SkipQuoted('\'', true);
  }
  return word;
}

std::optional<ScriptStatement> ScriptReader::Next(bool standard_strings) {
  for (SkipBlanks(); At(";"); SkipBlanks()) {
    ++at_;
  }
  if (at_ == script_.size()) {
    return std::nullopt;
  }
  const std::size_t begin = at_;
  std::size_t end = at_;
  std::size_t parentheses = 0;
  std::size_t blocks = 0;
  std::vector<std::string> head;
  std::string previous;
  while (at_ < script_.size() && !(At(";") && parentheses == 0 && blocks == 0)) {
    std::string token = ReadToken(standard_strings);
    if (head.size() < kHeadWords) {
      head.push_back(token);
    }
    if (token == "(") {
      ++parentheses;
    } else if (token == ")" && parentheses > 0) {
      --parentheses;
    } else if (parentheses == 0 && DefinesRoutine(head)) {
      blocks += (previous == "begin" && token == "atomic") || (blocks > 0 && token == "case");
      blocks -= blocks > 0 && token == "end";
    }
    previous = std::move(token);
    end = at_;
    SkipBlanks();
  }
  const std::string_view skipped = script_.substr(counted_to_, begin - counted_to_);
  line_ += static_cast<std::size_t>(std::count(skipped.begin(), skipped.end(), '\n'));
  counted_to_ = begin;
  return ScriptStatement{script_.substr(begin, end - begin), line_, NeedsExecute(std::move(head))};
}

}  // namespace pgquorum::cli
