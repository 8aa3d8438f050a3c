#include "pgcommon/exact_text.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "tsearch/ts_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"
}

#include <algorithm>
#include <initializer_list>
#include <span>
#include <string_view>

#include "base/pinned_settings.h"

namespace pgquorum::pg {
namespace {

// ---- tsquery -----------------------------------------------------------------------------------

// An operator is followed by its right operand, and has the distance to its left one.
bool NestsToTheRight(const QueryItem& item) {
  const auto is_operator = [](const QueryItem& other, int oper) {
    return other.type == QI_OPR && other.qoperator.oper == oper;
  };
  const auto nests = [&](int oper) {
    return is_operator(item, oper) && is_operator((&item)[1], oper);
  };
  return nests(OP_AND) || nests(OP_OR);
}

void AppendLexeme(StringInfo out, TSQuery query, const QueryOperand& operand) {
  appendStringInfoChar(out, '\'');
  for (const char c : std::string_view(GETOPERAND(query) + operand.distance, operand.length)) {
    if (c == '\'' || c == '\\') {
      appendStringInfoChar(out, c);
    }
    appendStringInfoChar(out, c);
  }
  appendStringInfoString(out, operand.prefix ? "':*" : operand.weight != 0 ? "':" : "'");
  for (int bit = 0; bit < 4; ++bit) {
    if ((operand.weight & (1 << bit)) != 0) {
      appendStringInfoChar(out, static_cast<char>('D' - bit));
    }
  }
}

// With parentheses around every operator.
void AppendQuery(StringInfo out, TSQuery query, const QueryItem* item) {
  check_stack_depth();
  if (item->type == QI_VAL) {
    return AppendLexeme(out, query, item->qoperand);
  }
  const QueryOperator& node = item->qoperator;
  appendStringInfoChar(out, '(');
  if (node.oper != OP_NOT) {
    AppendQuery(out, query, item + node.left);
  }
  if (node.oper == OP_PHRASE) {
    appendStringInfo(out, " <%d> ", node.distance);
  } else {
    appendStringInfoString(out, node.oper == OP_NOT ? "!" : node.oper == OP_AND ? " & " : " | ");
  }
  AppendQuery(out, query, item + 1);
  appendStringInfoChar(out, ')');
}

char* QueryText(Datum value) {
  auto* query = reinterpret_cast<TSQuery>(PG_DETOAST_DATUM(value));
  const std::span items(GETQUERY(query), static_cast<std::size_t>(query->size));
  if (std::ranges::none_of(items, NestsToTheRight)) {
    return OidOutputFunctionCall(F_TSQUERYOUT, PointerGetDatum(query));
  }
  StringInfo out = makeStringInfo();
  AppendQuery(out, query, items.data());
  return out->data;
}

// ---- containers: each is printed as its like with text inside ----------------------------------

char* ArrayText(Oid element, Datum value) {
  ArrayType* array = DatumGetArrayTypeP(value);
  const TypeCacheEntry* form = lookup_type_cache(element, 0);
  Datum* values = nullptr;
  bool* nulls = nullptr;
  int count = 0;
  deconstruct_array(array, element, form->typlen, form->typbyval, form->typalign, &values, &nulls,
                    &count);
  ExactOutput output(element);
  for (int i = 0; i < count; ++i) {
    values[i] = nulls[i] ? 0 : CStringGetTextDatum(output(values[i]));
  }
  const ArrayType* texts = construct_md_array(values, nulls, ARR_NDIM(array), ARR_DIMS(array),
                                              ARR_LBOUND(array), TEXTOID, -1, false, TYPALIGN_INT);
  return OidOutputFunctionCall(F_ARRAY_OUT, PointerGetDatum(texts));
}

char* RowText(Oid type, Datum value) {
  HeapTupleData row = {};
  row.t_data = DatumGetHeapTupleHeader(value);
  row.t_len = HeapTupleHeaderGetDatumLength(row.t_data);
  TupleDesc columns = lookup_rowtype_tupdesc_copy(type, -1);
  const auto most = static_cast<Size>(columns->natts);
  auto* values = static_cast<Datum*>(palloc0(most * sizeof(Datum)));
  auto* nulls = static_cast<bool*>(palloc(most));
  int count = 0;
  for (int i = 0; i < columns->natts; ++i) {
    if (Form_pg_attribute column = TupleDescAttr(columns, i); !column->attisdropped) {
      const Datum field = heap_getattr(&row, i + 1, columns, &nulls[count]);
      values[count] = nulls[count] ? 0 : CStringGetTextDatum(ExactText(column->atttypid, field));
      ++count;
    }
  }
  TupleDesc texts = CreateTemplateTupleDesc(count);
  for (int i = 1; i <= count; ++i) {
    TupleDescInitEntry(texts, static_cast<AttrNumber>(i), nullptr, TEXTOID, -1, 0);
  }
  HeapTuple text_row = heap_form_tuple(BlessTupleDesc(texts), values, nulls);
  return OidOutputFunctionCall(F_RECORD_OUT, HeapTupleGetDatum(text_row));
}

using Types = std::initializer_list<Oid>;

bool Contains(Oid type, Types built_in);

bool HasColumnWith(Oid row_type, Types built_in) {
  TupleDesc columns = lookup_rowtype_tupdesc(row_type, -1);
  bool found = false;
  for (int i = 0; i < columns->natts && !found; ++i) {
    Form_pg_attribute column = TupleDescAttr(columns, i);
    found = !column->attisdropped && Contains(column->atttypid, built_in);
  }
  ReleaseTupleDesc(columns);
  return found;
}

bool Contains(Oid type, Types built_in) {
  if (type >= FirstGenbkiObjectId) {
    type = getBaseType(type);
  }
  if (type < FirstGenbkiObjectId) {
    return std::ranges::find(built_in, type) != built_in.end();
  }
  check_stack_depth();
  const Oid element = get_element_type(type);
  return OidIsValid(element)
             ? Contains(element, built_in)
             : get_typtype(type) == TYPTYPE_COMPOSITE && HasColumnWith(type, built_in);
}

}  // namespace

bool HasLossyOutput(Oid type) {
  return Contains(type, {XMLOID, XMLARRAYOID, TSQUERYOID, TSQUERYARRAYOID});
}

bool ContainsXml(Oid type) {
  return Contains(type, {XMLOID, XMLARRAYOID});
}

ExactOutput::ExactOutput(Oid type) : type_(type), lossy_(HasLossyOutput(type)) {
  if (lossy_) {
    type_ = getBaseType(type);
    return;
  }
  Oid function = InvalidOid;
  bool is_varlena = false;
  getTypeOutputInfo(type, &function, &is_varlena);
  fmgr_info(function, &output_);
}

char* ExactOutput::operator()(Datum value) {
  if (!lossy_) {
    return OutputFunctionCall(&output_, value);
  }
  if (type_ == XMLOID) {
    return TextDatumGetCString(value);
  }
  if (type_ == TSQUERYOID) {
    return QueryText(value);
  }
  const Oid element = get_element_type(type_);
  return OidIsValid(element) ? ArrayText(element, value) : RowText(type_, value);
}

int BeginPlainOutput() {
  const int level = NewGUCNestLevel();
  for (const auto& [groups, name, value] : pinned::kSettings) {
    if ((groups & pinned::kValueText) != 0) {
      set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
    }
  }
  return level;
}

void EndPlainOutput(int level) {
  AtEOXact_GUC(true, level);
}

}  // namespace pgquorum::pg
