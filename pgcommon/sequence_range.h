// Consecutive values of a sequence, which the primary reserves for a standby.
#pragma once

#include "pgcommon/sequence_state.h"

namespace pgquorum::pg {

// Draws those after `first`, and returns the size of the range. It ends early at the sequence's
// limit, and where another session has drawn a value in between. Raises.
inline uint32 ExtendRange(const FormData_pg_sequence& form, int64 first, uint32 wanted) {
  uint32 count = 1;
  for (int64 next = first; count < wanted; ++count) {
    if (__builtin_add_overflow(next, form.seqincrement, &next) || next > form.seqmax ||
        next < form.seqmin || nextval_internal(form.seqrelid, false) != next) {
      break;
    }
  }
  return count;
}

}  // namespace pgquorum::pg
