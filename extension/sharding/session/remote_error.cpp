#include "extension/sharding/session/remote_error.h"

#include "extension/sharding/catalog.h"

extern "C" {
#include "utils/rls.h"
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
