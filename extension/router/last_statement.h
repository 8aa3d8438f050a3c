// Where in its request a commit is. PostgreSQL sends the last statement's command tag only after
// the commit, so a marker has to foretell it.
#pragma once

#include <string_view>

#include "router/marker.h"
#include "extension/hooks/events.h"

namespace pgquorum::router::server {

// After each run of a query or utility statement, nested ones included.
void NoteQueryRun(const QueryDesc* query);
void NoteUtilityEnd(const pg::UtilityCall& call);
// With each message to the router.
void NoteMessageOfStatement(char type);

struct CommitPlace {
  MarkerKind kind;
  std::string_view tag;  // with its terminator, until the next call; empty: none follows
};
// At pre-commit.
CommitPlace PlaceOfCommit();

}  // namespace pgquorum::router::server
