// The sequence functions on a standby that takes writes. The values come from the primary.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

#include <optional>

namespace pgquorum::member::standby_sequences {

struct Source {
  bool (*serves)();  // the present transaction
  int64_t (*draw)(Oid sequence);
};

// For a module that lets a member's standby write. The first call wraps PostgreSQL's functions.
void AddSource(Source source);

// Locks it. Otherwise PostgreSQL's function does the work, or says why not.
bool IsServedByPrimary(Oid sequence);
void RequirePrivilege(Oid sequence, AclMode modes);
std::optional<int64_t> LastValueOfSession(Oid sequence);
void NoteSetValue(Oid sequence, int64_t value);

// Identity columns call a function of ours, which behaves as PostgreSQL's if the plan outlives a
// promotion.
Query* RewriteIdentities(Query* query);
// Of a function whose argument is of type internal, so that SQL cannot call it. Null without it.
Node* InternalCall(const char* name, Oid result, uint32_t argument);

void EndTransaction();
// For DISCARD, and when a pooled session changes its client.
void ForgetDrawnValues();

}  // namespace pgquorum::member::standby_sequences
