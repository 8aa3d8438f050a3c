// Assignment to a column that has a value: crdt.assign(old, new) and the trigger of that name.
#include "pgcommon/folds.h"
#include "extension/crdt/values.h"
#include "multimaster/crdt/registry.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

namespace pgquorum::crdt_types {
namespace {

// Every site may fold now what it writes. A value may have folded more already: of a site that was
// told earlier.
Result<std::string> Folded(Result<std::string> value, const crdt::FoldTable& in_use) {
  if (!value.ok() || in_use.generation() == 0) {
    return value;
  }
  Result<std::string> folded = crdt::Fold(value.value(), in_use);
  return folded.ok() ? folded : value;
}

// The trigger that replicated tables get.
constexpr const char* kReplicatedTrigger = "zz_pgquorum_assign";

// Both of one type. Only in a replicated table may `old` be null, which is zero here.
Datum Assigned(Datum old, Datum wanted, bool replicated) {
  const varlena* before = old == 0 ? nullptr : PG_DETOAST_DATUM_PACKED(old);
  const varlena* after = PG_DETOAST_DATUM_PACKED(wanted);
  AttachClock();
  const AgreedFolds& folds = Folds();
  return pg::Boundary([&] {
    std::string empty = before == nullptr ? crdt::Empty(*crdt::TypeOf(BytesOf(after))) : "";
    auto assign = replicated ? crdt::AssignReplicated : crdt::AssignShown;
    Result<std::string> assigned =
        assign(before == nullptr ? empty : BytesOf(before), BytesOf(after), Self(), folds.known);
    return NewChanged(Folded(std::move(assigned), folds.in_use));
  });
}

// Whether the column is of a replicated type, or of a domain over one. Raises.
bool IsReplicated(Oid type, Oid schema) {
  Oid base = getBaseType(type);
  HeapTuple tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(base));
  if (!HeapTupleIsValid(tuple)) {
    return false;
  }
  auto* form = reinterpret_cast<Form_pg_type>(GETSTRUCT(tuple));
  bool replicated = form->typnamespace == schema && form->typtype == TYPTYPE_BASE &&
                    crdt::TypeNamed(NameStr(form->typname)).has_value();
  ReleaseSysCache(tuple);
  return replicated;
}

HeapTuple AssignColumns(const TriggerData* data) {
  Oid schema = get_namespace_oid("crdt", true);
  TupleDesc columns = RelationGetDescr(data->tg_relation);
  HeapTuple result = data->tg_newtuple;
  bool replicated = strcmp(data->tg_trigger->tgname, kReplicatedTrigger) == 0;
  for (int i = 0; i < columns->natts; ++i) {
    const FormData_pg_attribute* column = TupleDescAttr(columns, i);
    if (column->attisdropped || !IsReplicated(column->atttypid, schema)) {
      continue;
    }
    bool old_null = false;
    bool new_null = false;
    Datum before = heap_getattr(data->tg_trigtuple, i + 1, columns, &old_null);
    Datum after = heap_getattr(result, i + 1, columns, &new_null);
    if (new_null || (old_null && !replicated)) {
      continue;
    }
    int number[] = {i + 1};
    Datum values[] = {Assigned(old_null ? 0 : before, after, replicated)};
    bool nulls[] = {false};
    result = heap_modify_tuple_by_cols(result, columns, 1, number, values, nulls);
  }
  return result;
}

}  // namespace
}  // namespace pgquorum::crdt_types

using namespace pgquorum;  // lint: allow(using) C entry points

PGQUORUM_FUNCTION(pgquorum_crdt_assign) {
  return crdt_types::Assigned(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), false);
}

PGQUORUM_FUNCTION(pgquorum_crdt_assign_trigger) {
  auto* data = reinterpret_cast<TriggerData*>(fcinfo->context);
  if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(data->tg_event) ||
      !TRIGGER_FIRED_FOR_ROW(data->tg_event) || !TRIGGER_FIRED_BY_UPDATE(data->tg_event)) {
    ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                    errmsg("crdt.assign() must be a trigger BEFORE UPDATE FOR EACH ROW")));
  }
  return PointerGetDatum(crdt_types::AssignColumns(data));
}
