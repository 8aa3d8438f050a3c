// The names and keywords in a function's text. It takes every reading of the text, so that it need
// not know where strings and comments end: each double quote may open a name, and each dollar sign
// may end one or belong to it.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

struct Word {
  char* name;         // null: it has Unicode escapes, and could be any
  const char* place;  // where it begins in the text
};

// In the order of the text.
List* WordsOf(const char* text);

}  // namespace pgquorum::sharding
