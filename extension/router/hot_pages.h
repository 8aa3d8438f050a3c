// What a router needs to choose a client's instance (router/affinity.h).
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

namespace pgquorum::router::server {

void NoteChangedPage(Oid table, uint32 block);
void NoteSchemaChange();
// Between transactions.
void ReportChanges();

// In a control session.
void AnswerFollowedTables(std::string_view request);

}  // namespace pgquorum::router::server
