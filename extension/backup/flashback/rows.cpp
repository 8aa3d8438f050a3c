// Turns the texts that a flashback server sends into rows. The caller fetches them, and the table's
// owner reads and stores them, because that runs the owner's code.
#include "pgcommon/pg.h"

#include <array>

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "executor/tstoreReceiver.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/queryenvironment.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

#include "pgcommon/as_owner.h"

namespace pgquorum::flashback {
namespace {

// The role that reads the texts, and so runs the checks of the row's domains. A superuser's table
// can have another role's domain, so it lends the caller nothing.
Oid ReaderOf(Oid row_type) {
  HeapTuple type = SearchSysCache1(TYPEOID, ObjectIdGetDatum(row_type));
  if (!HeapTupleIsValid(type)) {
    elog(ERROR, "cache lookup failed for type %u", row_type);
  }
  const Oid owner = reinterpret_cast<Form_pg_type>(GETSTRUCT(type))->typowner;
  ReleaseSysCache(type);
  return superuser_arg(owner) ? GetUserId() : owner;
}

// The caller cannot name the internal schema, so the function is called by its OID.
const char* StatementFor(FunctionCallInfo fcinfo, Oid row_type) {
  constexpr std::array<Oid, 3> kTypes = {REGTYPEOID, TEXTOID, TEXTOID};
  FmgrInfo function;
  fmgr_info(
      GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("flashback_statement"),
                      PointerGetDatum(buildoidvector(kTypes.data(), kTypes.size())),
                      ObjectIdGetDatum(get_namespace_oid("pgquorum_internal", false))),
      &function);
  LOCAL_FCINFO(call, 3);
  InitFunctionCallInfoData(*call, &function, 3, PG_GET_COLLATION(), nullptr, nullptr);
  call->args[0] = {ObjectIdGetDatum(row_type), false};
  call->args[1] = fcinfo->args[1];
  call->args[2] = fcinfo->args[2];
  const Datum statement = FunctionCallInvoke(call);
  return TextDatumGetCString(statement);
}

TupleDesc TextColumn() {
  TupleDesc column = CreateTemplateTupleDesc(1);
  TupleDescInitEntry(column, 1, "line", TEXTOID, -1, 0);
  return column;
}

// Raises unless the query has one column of text. Not through a cursor: the owner's code could
// fetch from it.
Tuplestorestate* FetchTexts(const char* statement) {
  Tuplestorestate* texts = tuplestore_begin_heap(false, false, work_mem);
  SPIExecuteOptions options = {};
  options.dest = CreateDestReceiver(DestTuplestore);
  SetTuplestoreDestReceiverParams(options.dest, texts, CurrentMemoryContext, false, TextColumn(),
                                  "a source must return one column of text");
  SPI_connect();
  SPI_execute_extended(statement, &options);
  SPI_finish();
  return texts;
}

void ConvertTexts(Tuplestorestate* texts, Oid row_type, Tuplestorestate* rows) {
  TupleTableSlot* slot = MakeSingleTupleTableSlot(TextColumn(), &TTSOpsMinimalTuple);
  FmgrInfo input;
  fmgr_info(F_RECORD_IN, &input);
  MemoryContext scratch =
      AllocSetContextCreate(CurrentMemoryContext, "flashback row", ALLOCSET_DEFAULT_SIZES);
  while (tuplestore_gettupleslot(texts, true, false, slot)) {
    CHECK_FOR_INTERRUPTS();
    MemoryContext before = MemoryContextSwitchTo(scratch);
    bool is_null = false;
    const Datum line = slot_getattr(slot, 1, &is_null);
    if (is_null) {
      elog(ERROR, "the flashback server has sent no row");
    }
    const Datum row = InputFunctionCall(&input, TextDatumGetCString(line), row_type, -1);
    HeapTupleData tuple = {};
    tuple.t_data = DatumGetHeapTupleHeader(row);
    tuple.t_len = HeapTupleHeaderGetDatumLength(tuple.t_data);
    tuplestore_puttuple(rows, &tuple);
    MemoryContextSwitchTo(before);
    MemoryContextReset(scratch);
  }
  ExecDropSingleTupleTableSlot(slot);
  MemoryContextDelete(scratch);
}

void QueryRows(FunctionCallInfo fcinfo) {
  const Oid row_type = get_fn_expr_argtype(fcinfo->flinfo, 0);
  Tuplestorestate* texts = FetchTexts(StatementFor(fcinfo, row_type));
  InitMaterializedSRF(fcinfo, 0);
  Tuplestorestate* rows = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo)->setResult;
  pg::RunAsOwner(ReaderOf(row_type), [&] { ConvertTexts(texts, row_type, rows); });
  tuplestore_end(texts);
}

// Raises unless the caller has that role's privileges.
Oid OwnerOf(Oid relation) {
  Relation table = table_open(relation, AccessShareLock);
  const Oid owner = table->rd_rel->relowner;
  if (!has_privs_of_role(GetUserId(), owner) || (superuser_arg(owner) && !superuser())) {
    aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, RelationGetRelationName(table));
  }
  table_close(table, NoLock);
  return owner;
}

// As EphemeralNamedRelations source_1, source_2 and so on.
List* FetchSources(ArrayType* queries) {
  List* sources = NIL;
  ArrayIterator iterator = array_create_iterator(queries, 0, nullptr);
  Datum query = 0;
  for (bool is_null = false; array_iterate(iterator, &query, &is_null);) {
    if (is_null) {
      ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("a source is NULL")));
    }
    Tuplestorestate* texts = FetchTexts(TextDatumGetCString(query));
    auto* source = static_cast<EphemeralNamedRelation>(palloc0(sizeof(EphemeralNamedRelationData)));
    source->md.name = psprintf("source_%d", list_length(sources) + 1);
    source->md.tupdesc = TextColumn();
    source->md.enrtype = ENR_NAMED_TUPLESTORE;
    source->md.enrtuples = static_cast<double>(tuplestore_tuple_count(texts));
    source->reldata = texts;
    sources = lappend(sources, source);
  }
  return sources;
}

// The first value of the statement, or null.
char* ExecuteAsOwner(Oid relation, const char* statement, ArrayType* queries) {
  const Oid owner = OwnerOf(relation);
  List* sources = FetchSources(queries);
  MemoryContext caller = CurrentMemoryContext;
  char* value = nullptr;
  SPI_connect();
  ListCell* cell = nullptr;
  foreach (cell, sources) {
    SPI_register_relation(static_cast<EphemeralNamedRelation>(lfirst(cell)));
  }
  const auto execute = [&] {
    if (const int outcome = SPI_execute(statement, false, 0); outcome < 0) {
      ereport(ERROR,
              (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
               errmsg("the statement cannot run here: %s", SPI_result_code_string(outcome))));
    }
    if (SPI_tuptable != nullptr && SPI_processed > 0) {
      value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
    }
  };
  pg::RunAsOwner(owner, execute, has_bypassrls_privilege(GetUserId()) ? SECURITY_NOFORCE_RLS : 0);
  value = value == nullptr ? nullptr : MemoryContextStrdup(caller, value);
  SPI_finish();
  foreach (cell, sources) {
    tuplestore_end(
        static_cast<Tuplestorestate*>(static_cast<EphemeralNamedRelation>(lfirst(cell))->reldata));
  }
  return value;
}

}  // namespace
}  // namespace pgquorum::flashback

// execute_as_owner(relation regclass, statement text, sources text[])
PGQUORUM_FUNCTION(pgquorum_execute_as_owner) {
  const char* value = pgquorum::flashback::ExecuteAsOwner(
      PG_GETARG_OID(0), text_to_cstring(PG_GETARG_TEXT_PP(1)), PG_GETARG_ARRAYTYPE_P(2));
  fcinfo->isnull = value == nullptr;
  return value == nullptr ? 0 : CStringGetTextDatum(value);
}

// flashback_query(row_type anyelement, target text, relation text)
PGQUORUM_FUNCTION(pgquorum_flashback_query) {
  pgquorum::flashback::QueryRows(fcinfo);
  return 0;
}
