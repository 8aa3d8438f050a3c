// Whether code that runs between two rows of a statement could tell that they are read ahead.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Of a query or expression. A volatile function sees what the statement has written so far.
bool MaySeeWrites(void* tree);
// Whether it calls nextval() or random().
bool DrawsValues(void* tree);

// Whether a row trigger only computes from its row, and names none of these columns. A function in
// PL/pgSQL qualifies if each word of its text is known to be harmless.
bool OnlyComputes(const Trigger& trigger, const List* column_names);

}  // namespace pgquorum::sharding
