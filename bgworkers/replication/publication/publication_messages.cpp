#include "bgworkers/replication/publication/publication_messages.h"

extern "C" {
#include "libpq/pqformat.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::publication {

namespace {

constexpr uint8_t kKeyColumn = 1;

Datum Evaluate(const PublishedTable& published, const PublishedColumn& column, TupleTableSlot* row,
               bool* is_null) {
  ExprContext* context = GetPerTupleExprContext(published.execution);
  context->ecxt_scantuple = row;
  return ExecEvalExprSwitchContext(column.value, context, is_null);
}

void WriteValue(StringInfo out, const PublishedColumn& column, Datum value, bool binary) {
  if (binary && OidIsValid(column.binary_output)) {
    bytea* bytes = OidSendFunctionCall(column.binary_output, value);
    int length = static_cast<int>(VARSIZE(bytes) - VARHDRSZ);
    pq_sendbyte(out, 'b');
    pq_sendint32(out, static_cast<uint32_t>(length));
    pq_sendbytes(out, VARDATA(bytes), length);
    return;
  }
  char* text = OidOutputFunctionCall(column.text_output, value);
  pq_sendbyte(out, 't');
  compat::SendCountedText(out, text);
}

void WriteTuple(StringInfo out, const PublishedTable& published, TupleTableSlot* row, bool only_key,
                bool binary) {
  pq_sendint16(out, static_cast<uint16_t>(published.column_count));
  for (int i = 0; i < published.column_count; ++i) {
    const PublishedColumn& column = published.columns[i];
    bool is_null = only_key && !column.key;
    Datum value = is_null ? Datum(0) : Evaluate(published, column, row, &is_null);
    if (is_null) {
      pq_sendbyte(out, 'n');
    } else {
      WriteValue(out, column, value, binary);
    }
  }
}

void WriteHead(StringInfo out, char kind, const PublishedTable& published, char part) {
  pq_sendbyte(out, static_cast<uint8_t>(kind));
  pq_sendint32(out, published.table);
  pq_sendbyte(out, static_cast<uint8_t>(part));
}

}  // namespace

void WriteRelation(StringInfo out, const PublishedTable& published) {
  pq_sendbyte(out, 'R');
  pq_sendint32(out, published.table);
  pq_sendstring(out, published.schema);
  pq_sendstring(out, published.name);
  pq_sendbyte(out, 'd');  // rows are told apart by the columns that are marked
  pq_sendint16(out, static_cast<uint16_t>(published.column_count));
  for (int i = 0; i < published.column_count; ++i) {
    const PublishedColumn& column = published.columns[i];
    pq_sendbyte(out, column.key ? kKeyColumn : 0);
    pq_sendstring(out, column.name);
    pq_sendint32(out, column.type);
    pq_sendint32(out, static_cast<uint32_t>(column.modifier));
  }
}

void WriteInsert(StringInfo out, const PublishedTable& published, TupleTableSlot* row,
                 bool binary) {
  WriteHead(out, 'I', published, 'N');
  WriteTuple(out, published, row, false, binary);
}

void WriteUpdate(StringInfo out, const PublishedTable& published, TupleTableSlot* row,
                 bool binary) {
  WriteHead(out, 'U', published, 'N');
  WriteTuple(out, published, row, false, binary);
}

void WriteDelete(StringInfo out, const PublishedTable& published, TupleTableSlot* row,
                 bool binary) {
  WriteHead(out, 'D', published, 'K');
  WriteTuple(out, published, row, true, binary);
}

bool SameKey(const PublishedTable& published, TupleTableSlot* one, TupleTableSlot* other) {
  for (int i = 0; i < published.column_count; ++i) {
    const PublishedColumn& column = published.columns[i];
    if (!column.key) {
      continue;
    }
    bool nulls[2] = {};
    Datum a = Evaluate(published, column, one, &nulls[0]);
    Datum b = Evaluate(published, column, other, &nulls[1]);
    int16 length = 0;
    bool by_value = false;
    get_typlenbyval(column.type, &length, &by_value);
    if (nulls[0] != nulls[1] || (!nulls[0] && !datum_image_eq(a, b, by_value, length))) {
      return false;
    }
  }
  return true;
}

}  // namespace pgquorum::replication::publication
