// Arrays in PostgreSQL's memory contexts.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::pg {

// Zeroed, in the current context. Raises.
template <typename T, typename Count>
T* NewArray(Count count) {
  return static_cast<T*>(palloc0(sizeof(T[1]) * static_cast<Size>(count)));
}

}  // namespace pgquorum::pg
