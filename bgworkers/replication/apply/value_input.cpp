#include "bgworkers/replication/apply/value_input.h"

#include <utility>

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/typcache.h"
}

namespace pgquorum::replication::server {

namespace {

List* ReadUnvalidatedDomains() {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_constraint_contypid, BTGreaterStrategyNumber, F_OIDGT,
              ObjectIdGetDatum(InvalidOid));
  Relation constraints = table_open(ConstraintRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(constraints, ConstraintTypidIndexId, true, nullptr, 1, &key);
  List* domains = NIL;
  while (HeapTuple row = systable_getnext(scan)) {
    const auto* constraint = reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row));
    domains = constraint->convalidated ? domains : lappend_oid(domains, constraint->contypid);
  }
  systable_endscan(scan);
  table_close(constraints, AccessShareLock);
  return domains;
}

const List* UnvalidatedDomains() {
  static List* domains = NIL;
  static uint64_t changes = 1;
  static uint64_t read_at = 0;
  [[maybe_unused]] static const bool kWatches = [] {
    CacheRegisterSyscacheCallback(
        CONSTROID, [](Datum, int, uint32) { ++changes; }, 0);
    return true;
  }();
  if (const uint64_t now = changes; read_at != now) {
    const List* found = ReadUnvalidatedDomains();
    MemoryContext caller = MemoryContextSwitchTo(CacheMemoryContext);
    list_free(std::exchange(domains, list_copy(found)));
    MemoryContextSwitchTo(caller);
    read_at = now;
  }
  return domains;
}

bool HasUnvalidatedDomain(Oid type) {
  check_stack_depth();
  if (!OidIsValid(type) || UnvalidatedDomains() == NIL) {
    return false;
  }
  const char kind = get_typtype(type);
  if (kind == TYPTYPE_DOMAIN) {
    return list_member_oid(UnvalidatedDomains(), type) ||
           HasUnvalidatedDomain(
               GetSysCacheOid1(TYPEOID, Anum_pg_type_typbasetype, ObjectIdGetDatum(type)));
  }
  if (kind != TYPTYPE_COMPOSITE) {
    return HasUnvalidatedDomain(get_element_type(type));
  }
  TupleDesc fields = lookup_rowtype_tupdesc(type, -1);
  bool found = false;
  for (int i = 0; !found && i < fields->natts; ++i) {
    found = HasUnvalidatedDomain(TupleDescAttr(fields, i)->atttypid);
  }
  ReleaseTupleDesc(fields);
  return found;
}

// array_in() reads the elements by the function that it finds in its cache.
Datum ArrayIn(PG_FUNCTION_ARGS) {
  ArrayMetaState elements = {};
  elements.element_type = get_element_type(PG_GETARG_OID(1));
  get_type_io_data(elements.element_type, IOFunc_input, &elements.typlen, &elements.typbyval,
                   &elements.typalign, &elements.typdelim, &elements.typioparam,
                   &elements.typiofunc);
  const ValueInput element = InputOf(elements.element_type);
  elements.proc = element.function;
  elements.typioparam = element.parameter;
  ValueInput array = {{}, elements.element_type};
  fmgr_info(F_ARRAY_IN, &array.function);
  array.function.fn_extra = &elements;
  return array.Read(PG_GETARG_CSTRING(0), PG_GETARG_INT32(2));
}

// record_in() splits it into texts.
Datum RowIn(PG_FUNCTION_ARGS) {
  TupleDesc fields = lookup_rowtype_tupdesc_copy(PG_GETARG_OID(1), -1);
  List* places = NIL;
  for (int i = 0; i < fields->natts; ++i) {
    places = TupleDescAttr(fields, i)->attisdropped ? places : lappend_int(places, i);
  }
  TupleDesc texts = CreateTemplateTupleDesc(list_length(places));
  for (int i = 0; i < texts->natts; ++i) {
    TupleDescInitEntry(texts, static_cast<AttrNumber>(i + 1), nullptr, TEXTOID, -1, 0);
  }
  HeapTupleHeader split = DatumGetHeapTupleHeader(OidInputFunctionCall(
      F_RECORD_IN, PG_GETARG_CSTRING(0), RECORDOID, BlessTupleDesc(texts)->tdtypmod));
  const auto count = static_cast<Size>(fields->natts);
  auto* values = static_cast<Datum*>(palloc0(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(memset(palloc(count), true, count));
  for (int i = 0; i < texts->natts; ++i) {
    const auto number = static_cast<AttrNumber>(i + 1);
    const int place = list_nth_int(places, i);
    const Form_pg_attribute field = TupleDescAttr(fields, place);
    if (const Datum part = GetAttributeByNum(split, number, &nulls[place]); !nulls[place]) {
      values[place] = InputOf(field->atttypid).Read(TextDatumGetCString(part), field->atttypmod);
    }
  }
  // A chunk of its own, which array_in() frees.
  return heap_copy_tuple_as_datum(heap_form_tuple(fields, values, nulls), fields);
}

Datum DomainIn(PG_FUNCTION_ARGS) {
  int32 modifier = -1;
  const Oid base = getBaseTypeAndTypmod(PG_GETARG_OID(1), &modifier);
  return InputOf(base).Read(PG_GETARG_CSTRING(0), modifier);
}

}  // namespace

ValueInput InputOf(Oid type) {
  ValueInput input = {};
  Oid function = InvalidOid;
  getTypeInputInfo(type, &function, &input.parameter);
  fmgr_info(function, &input.function);
  if (HasUnvalidatedDomain(type)) {
    input.function.fn_addr = function == F_DOMAIN_IN   ? DomainIn
                             : function == F_RECORD_IN ? RowIn
                                                       : ArrayIn;
    input.function.fn_strict = true;
    input.parameter = type;
  }
  return input;
}

}  // namespace pgquorum::replication::server
