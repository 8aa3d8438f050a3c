// Structures that the server keeps to itself, as modules read them. No compiler compares these
// copies with their originals. All is inline, so that the core carries none of it.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "commands/copy.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
}

#include <link.h>
#include <span>
#include <string_view>

#include "pgcommon/compat_session.h"

namespace pgquorum::hooks {

// SeqTableData of sequence.c, an entry of the hash table with the name below.
struct SequenceEntry {
  Oid sequence;
  Oid file;
  LocalTransactionId locked_in;
  bool last_valid;
  int64 last;
  // The session has reserved the values up to here.
  int64 cached;
  // Each nextval() that reads the sequence sets it, and it is read only for cached values.
  int64 increment;
};
inline constexpr char kSequenceTableName[] = "Sequence values";

// The first member of AsyncQueueControl of async.c.
struct NotifyQueueHead {
  compat::NotifyQueuePage page;
  int offset;
};

// A hash table's name, which also identifies its memory context, lies at a fixed distance from it.
// Returns 0 if this server keeps the name elsewhere.
inline std::ptrdiff_t DistanceOfTableName() {
  constexpr char kName[] = "probe";
  HASHCTL layout = {};
  layout.keysize = layout.entrysize = sizeof(Oid);
  HTAB* probe = hash_create(kName, 1, &layout, HASH_ELEM | HASH_BLOBS);
  const char* name = GetMemoryChunkContext(probe)->ident;
  const std::ptrdiff_t distance = name == nullptr ? 0 : name - reinterpret_cast<char*>(probe);
  const bool follows = distance > 0 && static_cast<Size>(distance) < GetMemoryChunkSpace(probe) &&
                       strcmp(name, kName) == 0;
  hash_destroy(probe);
  return follows ? distance : 0;
}

// The memory context of the session's sequence values, or null before their first use.
inline MemoryContext FindSequenceMemory() {
  MemoryContext memory = TopMemoryContext->firstchild;
  while (memory != nullptr &&
         (memory->ident == nullptr || strcmp(memory->ident, kSequenceTableName) != 0)) {
    memory = memory->nextchild;
  }
  return memory;
}

inline HTAB* HashTableOf(MemoryContext memory) {
  return reinterpret_cast<HTAB*>(const_cast<char*>(memory->ident) - DistanceOfTableName());
}

// Whether the server's program has this text among its constants.
inline bool ServerHasText(std::string_view text) {
  // The program comes first, and a result other than 0 ends the walk.
  const auto search = [](dl_phdr_info* program, std::size_t, void* argument) {
    const auto& wanted = *static_cast<std::string_view*>(argument);
    for (const auto& segment : std::span(program->dlpi_phdr, program->dlpi_phnum)) {
      if (segment.p_type == PT_LOAD && (segment.p_flags & (PF_R | PF_W)) == PF_R &&
          memmem(reinterpret_cast<void*>(program->dlpi_addr + segment.p_vaddr), segment.p_filesz,
                 wanted.data(), wanted.size()) != nullptr) {
        return 1;
      }
    }
    return -1;
  };
  return dl_iterate_phdr(search, &text) == 1;
}

// What keeps this process from finding the session's sequence values, or null. A table that is
// never found would pass for an empty one, and routed clients would get each other's currval().
inline const char* CheckSequenceTable() {
  if (DistanceOfTableName() == 0) {
    return "the server's hash tables have another layout";
  }
  return ServerHasText(kSequenceTableName) ? nullptr
                                           : "the server keeps sequence values in another way";
}

// The state of the innermost COPY FROM that is reading rows, or null.
inline const void* RunningCopy() {
  const ErrorContextCallback* frame = error_context_stack;
  while (frame != nullptr && frame->callback != CopyFromErrorCallback) {
    frame = frame->previous;
  }
  return frame == nullptr ? nullptr : frame->arg;
}

}  // namespace pgquorum::hooks
