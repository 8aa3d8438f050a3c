#include "extension/sharding/session/function_words.h"

extern "C" {
#include "parser/scansup.h"
}

namespace pgquorum::sharding {
namespace {

bool IsNamePart(char letter) {
  return IS_HIGHBIT_SET(letter) != 0 || isalnum(letter) != 0 || letter == '_';
}

// `at` follows a double quote.
char* QuotedName(const char* at) {
  StringInfo name = makeStringInfo();
  for (; *at != '\0' && name->len < 2 * NAMEDATALEN && (*at != '"' || *++at == '"'); ++at) {
    appendStringInfoChar(name, *at);
  }
  truncate_identifier(name->data, name->len, false);
  return name->data;
}

}  // namespace

List* WordsOf(const char* text) {
  List* words = NIL;
  for (const char* at = text; *at != '\0'; ++at) {
    const auto add = [&](char* name) { words = lappend(words, &(*New<Word>() = {name, at})); };
    if (pg_strncasecmp(at, "u&\"", 3) == 0) {
      add(nullptr);
    } else if (*at == '"') {
      add(QuotedName(at + 1));
    } else if (IsNamePart(*at) && (at == text || !IsNamePart(at[-1]))) {
      for (int length = 1; IsNamePart(at[length - 1]) || at[length - 1] == '$'; ++length) {
        if (!IsNamePart(at[length])) {
          add(downcase_truncate_identifier(at, length, false));
        }
      }
    }
  }
  return words;
}

}  // namespace pgquorum::sharding
