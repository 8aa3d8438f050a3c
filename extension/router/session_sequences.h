// A routed client's currval(), lastval() and cached sequence values move with it.
#pragma once

#include <string>

#include "pgcommon/pg.h"

namespace pgquorum::router::server {

// Between transactions. `values` are as Topic::kSequences has reported them.
void RestoreSequences(const std::string& values);
// If they have changed. Not in a failed transaction.
void ReportSequences();
// Cheaper, for each statement: it misses only the loss of cached values. False: there are too many
// to carry.
bool ReportDrawnValues();

// Of a standby instance, which draws past PostgreSQL's nextval().
void EnterDrawnValue(Oid sequence, int64 value);
void EnterSetValue(Oid sequence, int64 value);
bool FindCurrentValue(Oid sequence, int64* value);

void WrapSequenceFunctions();

}  // namespace pgquorum::router::server
