#include "bgworkers/replication/apply/large_values.h"

#include <algorithm>

extern "C" {
#include "access/detoast.h"
}

namespace pgquorum::replication::server {

namespace {

// An indirect TOAST pointer, which the table follows when it stores the value.
Datum PointerTo(varlena* value) {
  auto* pointer = static_cast<varlena*>(palloc0(INDIRECT_POINTER_SIZE));
  const varatt_indirect target = {value};
  SET_VARTAG_EXTERNAL(pointer, VARTAG_INDIRECT);
  memcpy(VARDATA_EXTERNAL(pointer), &target, sizeof(target));
  return PointerGetDatum(pointer);
}

}  // namespace

bool HasLargeValue(const RowRecord& row) {
  return std::any_of(row.image.begin(), row.image.end(),
                     [](const Value& value) { return value.data.size() >= kLargeBufferBytes; });
}

void ShedCopies(RowRecord& row, TupleTableSlot* slot) {
  row.image.clear();
  for (int i = 0; i < slot->tts_tupleDescriptor->natts; ++i) {
    Form_pg_attribute column = TupleDescAttr(slot->tts_tupleDescriptor, i);
    if (slot->tts_isnull[i] || column->attlen != -1 || column->attstorage == 'p') {
      continue;
    }
    auto* value = reinterpret_cast<varlena*>(DatumGetPointer(slot->tts_values[i]));
    if (VARSIZE_ANY(value) >= kLargeBufferBytes) {
      slot->tts_values[i] = PointerTo(value);
    }
  }
}

}  // namespace pgquorum::replication::server
