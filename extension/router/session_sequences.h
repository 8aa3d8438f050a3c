// A routed client's currval(), lastval() and cached sequence values move with it.
#pragma once

#include <string>

#include "pgcommon/pg.h"

namespace pgquorum::router::server {

// Between transactions. `values` are as Topic::kSequences has reported them.
void RestoreSequences(const std::string& values);
// Between transactions, or before a commit. True: they have changed.
bool ReportSequences();

// Of a standby instance, which draws past PostgreSQL's nextval().
void EnterDrawnValue(Oid sequence, int64 value);

void WrapSequenceFunctions();

}  // namespace pgquorum::router::server
