#include "pgcommon/capabilities.h"

extern "C" {
#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "utils/varlena.h"
}

#include <fcntl.h>
#include <link.h>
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

bool IsInstalled(const Library& library) {
  const int file = open(PathOf(library).data(), O_RDONLY | O_CLOEXEC);
  if (file < 0) {
    return errno == EMFILE || errno == ENFILE;
  }
  // The table of sections is the end of the file.
  ElfW(Ehdr) header;
  const bool whole = read(file, &header, sizeof(header)) == sizeof(header) &&
                     memcmp(header.e_ident, ELFMAG, SELFMAG) == 0 &&
                     lseek(file, 0, SEEK_END) >= static_cast<off_t>(header.e_shoff) +
                                                     off_t{header.e_shnum} * header.e_shentsize;
  close(file);
  return whole;
}

const Library* FindMissing(Capability capability) {
  for (const Library& library : kLibraries) {
    if (library.capability == capability && !IsInstalled(library)) {
      return &library;
    }
  }
  return nullptr;
}

}  // namespace pgquorum::capabilities
