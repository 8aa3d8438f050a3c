#include "extension/sharding/session/remote_error.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/failing_row.h"

extern "C" {
#include "access/htup_details.h"
#include "utils/rls.h"
#include "utils/ruleutils.h"
#include "utils/syscache.h"
}

namespace pgquorum::sharding {
namespace {

// The table of a chunk "t7" or "r7", or the index of "i16400_…". InvalidOid for another name.
Oid OwnRelation(const char* name) {
  if (name == nullptr || name[0] == '\0' || strchr("tri", name[0]) == nullptr) {
    return InvalidOid;
  }
  const auto number = strtoul(name + 1, nullptr, 10);
  return name[0] == 'i' ? static_cast<Oid>(number) : RelationOfTable(static_cast<int>(number));
}

// The relation is the last name in the messages of constraints and locks.
const char* WithOwnName(const char* message) {
  const std::string_view text = message;
  const Size close = text.rfind('"');
  const Size open = close == text.npos || close == 0 ? text.npos : text.rfind('"', close - 1);
  const char* name = open == text.npos ? nullptr : get_rel_name(OwnRelation(message + open + 1));
  return name == nullptr
             ? message
             : psprintf("%.*s%s%s", static_cast<int>(open + 1), message, name, message + close);
}

// The text of a value that a chunk stores as bytea or oid. Null if `stored` is no such value.
char* DecodedText(const char* stored, Oid type) {
  const Size size = strlen(stored);
  Datum value = ObjectIdGetDatum(atooid(stored));
  if (StorageType(type) == OIDOID) {
    if (strspn(stored, "0123456789") != size || !SearchSysCacheExists1(ENUMOID, value)) {
      return nullptr;
    }
  } else if (strncmp(stored, "\\x", 2) == 0 && size % 2 == 0 &&
             strspn(stored + 2, "0123456789abcdef") == size - 2) {
    char* bytes = pstrdup(stored);
    StringInfo in = makeStringInfo();
    PutBytes(in, {bytes, hex_decode(stored + 2, size - 2, bytes)});
    bool is_null = false;
    value = ValueCodec(type).Read(in, &is_null);
  } else {
    return nullptr;
  }
  Oid output = InvalidOid;
  bool varlena = false;
  getTypeOutputInfo(type, &output, &varlena);
  return OidOutputFunctionCall(output, value);
}

// The values are not quoted, so a comma in a text makes the places of the later ones uncertain.
const char* WithOwnValues(char* values, const FormData_pg_index& index, bool has_bytes) {
  List* parts = list_make1(values);
  for (char* comma = strstr(values, ", "); comma != nullptr; comma = strstr(comma + 2, ", ")) {
    *comma = '\0';
    parts = lappend(parts, comma + 2);
  }
  for (int key = 0, place = 0; key < index.indnkeyatts; ++key, ++place) {
    const AttrNumber column = index.indkey.values[key];
    const Oid type = column == 0 ? TEXTOID : getBaseType(get_atttype(index.indrelid, column));
    const bool stored = StorageType(type) != type && (has_bytes || type_is_enum(type));
    for (int i = place; stored && i <= key + list_length(parts) - index.indnkeyatts; ++i) {
      if (char* text = DecodedText(static_cast<char*>(list_nth(parts, i)), type)) {
        lfirst(list_nth_cell(parts, place = i)) = text;
        break;
      }
    }
  }
  StringInfo text = makeStringInfo();
  for (int i = 0; i < list_length(parts); ++i) {
    appendStringInfo(text, "%s%s", i == 0 ? "" : ", ", static_cast<char*>(list_nth(parts, i)));
  }
  return text->data;
}

// In any language, the detail of a duplicate has "(columns)=(values)". An index whose name ends
// with "x" has decoded the values.
const char* WithOwnKey(const char* detail, const char* index_name) {
  const char* open = strchr(detail, '(');
  const char* middle = strstr(detail, ")=(");
  const char* close = strrchr(detail, ')');
  HeapTuple row = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(OwnRelation(index_name)));
  if (row == nullptr || middle == nullptr || close == middle) {
    return detail;
  }
  const auto& index = *reinterpret_cast<Form_pg_index>(GETSTRUCT(row));
  return psprintf("%.*s(%s)=(%s%s", static_cast<int>(open - detail), detail,
                  pg_get_indexdef_columns(index.indexrelid, true),
                  WithOwnValues(pnstrdup(middle + 3, static_cast<Size>(close - middle - 3)), index,
                                !std::string_view(index_name).ends_with('x')),
                  close);
}

int SetField(int field, const char* value) {
  return value == nullptr ? 0 : err_generic_string(field, value);
}

}  // namespace

void RaiseRemoteError(const PGresult* result, const char* group) {
  const auto field = [result](int name) -> const char* { return PQresultErrorField(result, name); };
  const int code = remote::ErrorCode(result);
  const char* message = field(PG_DIAG_SQLSTATE) == nullptr ? "lost the connection to a shard group"
                                                           : remote::ErrorMessage(result);
  const Oid table = OwnRelation(field(PG_DIAG_TABLE_NAME));
  const char* detail = field(PG_DIAG_MESSAGE_DETAIL);
  // The detail of a constraint shows values.
  if (OidIsValid(table) && (pg_class_aclcheck(table, GetUserId(), ACL_SELECT) != ACLCHECK_OK ||
                            check_enable_rls(table, InvalidOid, true) == RLS_ENABLED)) {
    detail = nullptr;
  } else if (detail != nullptr && code == ERRCODE_UNIQUE_VIOLATION) {
    detail = WithOwnKey(detail, field(PG_DIAG_CONSTRAINT_NAME));
  } else if (detail != nullptr && code == ERRCODE_NOT_NULL_VIOLATION && OidIsValid(table)) {
    detail = WithFailingRow(detail, table, field(kFailingRowField));
  }
  const char* hint = field(PG_DIAG_MESSAGE_HINT);
  ereport(ERROR, (errcode(code),
                  errmsg_internal("%s", OidIsValid(table) || code == ERRCODE_LOCK_NOT_AVAILABLE
                                            ? WithOwnName(message)
                                            : message),
                  detail == nullptr ? 0 : errdetail_internal("%s", detail),
                  hint == nullptr ? 0 : errhint("%s", hint),
                  SetField(PG_DIAG_SCHEMA_NAME, get_namespace_name(get_rel_namespace(table))),
                  SetField(PG_DIAG_TABLE_NAME, get_rel_name(table)),
                  SetField(PG_DIAG_COLUMN_NAME, field(PG_DIAG_COLUMN_NAME)),
                  SetField(PG_DIAG_CONSTRAINT_NAME,
                           get_rel_name(OwnRelation(field(PG_DIAG_CONSTRAINT_NAME)))),
                  errcontext("at shard group \"%s\"", group)));
  pg_unreachable();
}

}  // namespace pgquorum::sharding
