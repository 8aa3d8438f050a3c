#include "extension/sharding/failing_row.h"

#include "extension/sharding/codec.h"

extern "C" {
#include "executor/execdesc.h"
#include "mb/pg_wchar.h"
}

namespace pgquorum::sharding {
namespace {

constexpr int kMostAttachedBytes = 64 * kBatchBytes;
constexpr int kShownValueBytes = 64;  // as in PostgreSQL

bool HasEncodedColumn(TupleDesc columns) {
  for (int i = 0; i < columns->natts; ++i) {
    if (const FormData_pg_attribute* column = TupleDescAttr(columns, i);
        !column->attisdropped && StorageType(column->atttypid) != getBaseType(column->atttypid)) {
      return true;
    }
  }
  return false;
}

const char* PrintAttachedRow(TupleDesc columns, const char* attached) {
  char* bytes = pstrdup(attached);
  TupleTableSlot* row = MakeSingleTupleTableSlot(columns, &TTSOpsVirtual);
  RowCodec(columns).Read({bytes, hex_decode(attached, strlen(attached), bytes)}, row);
  const List* numbers = LiveColumns(columns);
  StringInfo text = makeStringInfo();
  for (int i = 0; i < list_length(numbers); ++i) {
    const int index = list_nth_int(numbers, i) - 1;
    Oid output = InvalidOid;
    bool varlena = false;
    getTypeOutputInfo(TupleDescAttr(columns, index)->atttypid, &output, &varlena);
    const char* value =
        row->tts_isnull[index] ? "null" : OidOutputFunctionCall(output, row->tts_values[index]);
    const int shown = pg_mbcliplen(value, static_cast<int>(strlen(value)), kShownValueBytes);
    appendStringInfo(text, "%s%.*s%s", i == 0 ? "" : ", ", shown, value,
                     value[shown] == '\0' ? "" : "...");
  }
  return text->data;
}

}  // namespace

void AttachFailingRow(void* query) {
  const PlanState* top = static_cast<QueryDesc*>(query)->planstate;
  TupleTableSlot* row =
      geterrcode() == ERRCODE_NOT_NULL_VIOLATION && IsA(top, ModifyTableState)
          ? reinterpret_cast<const ModifyTableState*>(top)->resultRelInfo->ri_newTupleSlot
          : nullptr;
  if (TupIsNull(row)) {
    return;
  }
  StringInfo bytes = makeStringInfo();
  RowCodec(row->tts_tupleDescriptor).Write(bytes, row);
  if (bytes->len <= kMostAttachedBytes) {
    char* hex = NewArray<char>(2 * bytes->len + 1);
    hex_encode(bytes->data, static_cast<Size>(bytes->len), hex);
    err_generic_string(kFailingRowField, hex);
  }
}

// In any language, the row stands in the outermost parentheses.
const char* WithFailingRow(const char* detail, Oid table, const char* attached) {
  Relation relation = table_open(table, AccessShareLock);
  TupleDesc columns = CreateTupleDescCopy(relation->rd_att);
  table_close(relation, NoLock);
  const char* open = strchr(detail, '(');
  const char* close = strrchr(detail, ')');
  if (attached == nullptr || open == nullptr || close == nullptr) {
    return HasEncodedColumn(columns) ? nullptr : detail;
  }
  return psprintf("%.*s(%s%s", static_cast<int>(open - detail), detail,
                  PrintAttachedRow(columns, attached), close);
}

}  // namespace pgquorum::sharding
