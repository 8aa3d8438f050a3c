#include "bgworkers/replication/apply/conflict_function.h"

#include <string>
#include <vector>

#include "multimaster/errors.h"

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "pgcommon/exact_text.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kRows = 3;
constexpr int kArguments = 7;

// Plain memory only: everything here may raise.
struct Call {
  Relation relation;  // whose places the texts have: the table, or a partition of it
  const TableRules* rules;
  const char* const* texts[kRows];  // base, older, newer; null: there is none
  uint16_t sites[2];
  TimestampTz times[2];
  const char** result;  // one for each place, null: a null
  bool deleted;
};

// Of a column of the table; zero for one that the function does not get.
int PlaceOf(const Call& call, Form_pg_attribute column) {
  return !Travels(column) || IsMergingType(column->atttypid)
             ? 0
             : get_attnum(RelationGetRelid(call.relation), NameStr(column->attname));
}

Datum RowOf(const Call& call, Relation table, const char* const* texts) {
  TupleDesc descriptor = RelationGetDescr(table);
  auto count = static_cast<Size>(descriptor->natts);
  auto* values = static_cast<Datum*>(palloc0(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(palloc(count));
  for (int i = 0; i < descriptor->natts; ++i) {
    int place = PlaceOf(call, TupleDescAttr(descriptor, i));
    nulls[i] = place == 0 || texts[place - 1] == nullptr;
    if (!nulls[i]) {
      values[i] = FromText(table, static_cast<AttrNumber>(i + 1), texts[place - 1]);
    }
  }
  return heap_copy_tuple_as_datum(heap_form_tuple(descriptor, values, nulls), descriptor);
}

void TakeResult(Call& call, Relation table, Datum row) {
  TupleDesc descriptor = RelationGetDescr(table);
  HeapTupleHeader header = DatumGetHeapTupleHeader(row);
  HeapTupleData tuple = {};
  tuple.t_len = HeapTupleHeaderGetDatumLength(header);
  tuple.t_data = header;
  for (int i = 0; i < descriptor->natts; ++i) {
    Form_pg_attribute column = TupleDescAttr(descriptor, i);
    int place = PlaceOf(call, column);
    bool is_null = false;
    Datum value = heap_getattr(&tuple, i + 1, descriptor, &is_null);
    if (place != 0 && !is_null) {
      call.result[place - 1] = pg::ExactText(column->atttypid, value);
    }
  }
}

// As the table's owner: whoever may replace the function is not given the worker's rights.
void Run(Call& call) {
  MemoryContext memory = CurrentMemoryContext;
  Relation table = table_open(call.rules->root, AccessShareLock);
  Oid type = table->rd_rel->reltype;
  Oid types[kArguments] = {type, type, type, INT4OID, TIMESTAMPTZOID, INT4OID, TIMESTAMPTZOID};
  Datum values[kArguments] = {};
  char nulls[kArguments + 1] = "       ";
  for (int i = 0; i < kRows; ++i) {
    nulls[i] = call.texts[i] == nullptr ? 'n' : ' ';
    if (call.texts[i] != nullptr) {
      values[i] = RowOf(call, table, call.texts[i]);
    }
  }
  for (int i = 0; i < 2; ++i) {
    values[kRows + 2 * i] = Int32GetDatum(call.sites[i]);
    values[kRows + 2 * i + 1] = TimestampTzGetDatum(call.times[i]);
  }
  SavedUser caller = SwitchToOwner(table);
  Oid user = InvalidOid;
  int context = 0;
  GetUserIdAndSecContext(&user, &context);
  SetUserIdAndSecContext(user, context | SECURITY_RESTRICTED_OPERATION);
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute_with_args(
      psprintf("SELECT %s($1, $2, $3, $4, $5, $6, $7)", call.rules->conflict_function), kArguments,
      types, values, nulls, true, 1);
  Datum row = SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &call.deleted);
  if (!call.deleted) {
    MemoryContext spi = MemoryContextSwitchTo(memory);
    TakeResult(call, table, row);
    MemoryContextSwitchTo(spi);
  }
  SPI_finish();
  RestoreUser(caller);
  table_close(table, NoLock);
}

std::vector<const char*> TextsOf(const Image* image) {
  std::vector<const char*> texts;
  for (std::size_t i = 0; image != nullptr && i < image->size(); ++i) {
    const Value& value = (*image)[i];
    texts.push_back(value.kind == Value::Kind::kData ? value.data.c_str() : nullptr);
  }
  return texts;
}

// The server's troubles are not the function's: the transaction is tried again.
Status FailureOf(const TableRules& rules, const Status& status) {
  std::string kind = status.sqlstate().substr(0, 2);
  for (const char* passing : {"40", "53", "57", "58", "XX"}) {
    if (kind == passing) {
      return status;
    }
  }
  return Status::Error(kErrConflictFunction,
                       "conflict function " + std::string(rules.conflict_function) + " failed")
      .WithDetail(status.ToString())
      .WithHint("Fix the function at every site, and retry the dead letter.");
}

}  // namespace

Result<std::optional<Image>> AskConflictFunction(Relation relation, const TableRules& rules,
                                                 const CustomInput& input) {
  std::vector<const char*> rows[kRows] = {TextsOf(input.base), TextsOf(input.a), TextsOf(input.b)};
  const Image& known = input.a != nullptr ? *input.a : *input.b;
  std::vector<const char*> result(known.size(), nullptr);
  Call call = {};
  call.relation = relation;
  call.rules = &rules;
  for (int i = 0; i < kRows; ++i) {
    call.texts[i] = rows[i].empty() ? nullptr : rows[i].data();
  }
  const Stamp* stamps[] = {&input.a_stamp, &input.b_stamp};
  for (int i = 0; i < 2; ++i) {
    call.sites[i] = stamps[i]->origin.site.value();
    call.times[i] = static_cast<TimestampTz>(stamps[i]->hlc.value());
  }
  call.result = result.data();
  Status status = pg::Try([&] { Run(call); });
  if (!status.ok()) {
    return FailureOf(rules, status);
  }
  if (call.deleted) {
    return std::optional<Image>();
  }
  Image image(known.size());
  for (std::size_t i = 0; i < image.size(); ++i) {
    image[i] = result[i] == nullptr ? Value::Null() : Value::Of(result[i]);
  }
  return std::optional(std::move(image));
}

}  // namespace pgquorum::replication::server
