#include "pgcommon/capabilities.h"

extern "C" {
#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "utils/varlena.h"
}

#include <unistd.h>
#include <algorithm>

namespace pgquorum::capabilities {

std::optional<Set> Parse(const char* list) {
  List* words = NIL;
  if (!SplitIdentifierString(pstrdup(list), ',', &words)) {
    return std::nullopt;
  }
  Set set;
  for (int i = 0; i < list_length(words); ++i) {
    const auto* word = static_cast<const char*>(list_nth(words, i));
    const auto* named = std::ranges::find_if(
        kAll, [word](Capability capability) { return strcmp(word, NameOf(capability)) == 0; });
    if (named != kAll.end()) {
      set.set(IndexOf(*named));
    } else if (strcmp(word, "all") == 0) {
      set.set();
    } else {
      return std::nullopt;
    }
  }
  return set;
}

Path PathOf(const Library& library) {
  Path path;
  snprintf(path.data(), path.size(), "%s/%s.so", pkglib_path, library.name);
  return path;
}

const Library* FindMissing(Capability capability) {
  for (const Library& library : kLibraries) {
    if (library.capability == capability && access(PathOf(library).data(), R_OK) != 0) {
      return &library;
    }
  }
  return nullptr;
}

}  // namespace pgquorum::capabilities
