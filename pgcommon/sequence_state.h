// The state of a sequence that is spread over the sites of a group (docs/design/0034).
//
// Rounding a sequence up to one of a site's values skips others. A negative log_cnt remembers them:
// this site has given no value from (next value + log_cnt + 1) on. PostgreSQL takes it for "nothing
// is logged ahead", and overwrites it in nextval(), setval() and ALTER SEQUENCE.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_sequence.h"
#include "commands/sequence.h"
#include "storage/bufmgr.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

namespace pgquorum::pg {

// All zero if there is no such sequence.
inline FormData_pg_sequence SequenceDefinition(Oid sequence) {
  FormData_pg_sequence definition = {};
  if (HeapTuple row = SearchSysCache1(SEQRELID, ObjectIdGetDatum(sequence))) {
    definition = *reinterpret_cast<Form_pg_sequence>(GETSTRUCT(row));
    ReleaseSysCache(row);
  }
  return definition;
}

// Rules most sequences out without a query. The factor is pgquorum_internal.sequence_step().
inline bool MayBeSpread(Oid sequence) {
  const int64 increment = SequenceDefinition(sequence).seqincrement;
  return increment > 0 && increment % 16 == 0;
}

// Of a sequence's only page, which the caller has locked.
inline FormData_pg_sequence_data& SequenceState(Buffer buffer) {
  Page page = BufferGetPage(buffer);
  HeapTupleData row = {};
  row.t_data = reinterpret_cast<HeapTupleHeader>(PageGetItem(page, PageGetItemId(page, 1)));
  return *reinterpret_cast<Form_pg_sequence_data>(GETSTRUCT(&row));
}

inline FormData_pg_sequence_data ReadSequenceState(Relation sequence) {
  const Buffer buffer = ReadBuffer(sequence, 0);
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  const FormData_pg_sequence_data state = SequenceState(buffer);
  UnlockReleaseBuffer(buffer);
  return state;
}

// No ordinary nextval() has drawn from it since it was last positioned.
inline bool IsAtRest(const FormData_pg_sequence_data& state) {
  return !state.is_called || state.log_cnt < 0;
}

}  // namespace pgquorum::pg
