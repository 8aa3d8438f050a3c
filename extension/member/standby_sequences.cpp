#include "extension/member/standby_sequences.h"

extern "C" {
#include "catalog/pg_type.h"
#include "commands/sequence.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include <unordered_map>
#include <utility>

#include "extension/hooks/builtin_table.h"
#include "extension/hooks/events.h"
#include "extension/member/access_mode.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/internal_function.h"
#include "pgcommon/subtransaction.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::member::standby_sequences {
namespace {

// What this session has drawn in standby transactions. After a promotion PostgreSQL draws, also
// for identity columns, unseen. So each of these counts only until PostgreSQL has a value itself.
struct Drawn {
  std::unordered_map<Oid, int64_t> values;
  Oid last = InvalidOid;
};
Drawn& DrawnHere() {
  static Drawn drawn;
  return drawn;
}
bool g_ran_on_primary = false;  // a transaction of the primary has ended

std::array<Source, 2> g_sources = {};

const Source* PresentSource() {
  for (const Source& source : g_sources) {
    if (source.serves != nullptr && source.serves()) {
      return &source;
    }
  }
  return nullptr;
}

// PostgreSQL's lastval() fails alike if it has drawn nothing, and if its sequence was dropped. Ours
// would be outdated in the second case. It has drawn nothing yet when the primary's first
// transaction starts, which is when the promotion itself invalidates all caches.
void OnSequenceChange(Datum /*argument*/, int /*cache*/, uint32 /*hash*/) {
  if (!TransactionStartedDuringRecovery() && (g_ran_on_primary || IsTransactionState())) {
    DrawnHere().last = InvalidOid;
  }
}

void WatchSequences() {
  static bool watching = false;
  if (!std::exchange(watching, true)) {
    CacheRegisterSyscacheCallback(SEQRELID, OnSequenceChange, 0);
  }
}

int64_t NextValue(Oid sequence, bool checks_privilege) {
  const Source* source = PresentSource();
  if (source == nullptr || !IsServedByPrimary(sequence)) {
    return nextval_internal(sequence, checks_privilege);
  }
  if (checks_privilege) {
    RequirePrivilege(sequence, ACL_USAGE | ACL_UPDATE);
  }
  WatchSequences();
  const int64_t value = source->draw(sequence);
  DrawnHere().values[sequence] = value;
  DrawnHere().last = sequence;
  hooks::g_router.note_drawn_value(sequence, value);
  return value;
}

Datum CallNextValue(PGFunction next, FunctionCallInfo fcinfo) {
  return PresentSource() != nullptr ? Int64GetDatum(NextValue(PG_GETARG_OID(0), true))
                                    : next(fcinfo);
}

// Whether PostgreSQL's currval() or lastval() has a value. Only an error tells.
bool PostgresDefines(PGFunction function, Oid sequence) {
  if (TransactionStartedDuringRecovery()) {
    return false;
  }
  ErrorData* error =
      pg::CatchInSubtransaction([&] { DirectFunctionCall1(function, ObjectIdGetDatum(sequence)); });
  if (error != nullptr && error->sqlerrcode != ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE) {
    ReThrowError(error);
  }
  return error == nullptr;
}

Datum CurrentValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = PG_GETARG_OID(0);
  if (DrawnHere().values.contains(sequence) && PostgresDefines(currval_oid, sequence)) {
    DrawnHere().values.erase(sequence);
  }
  if (!DrawnHere().values.contains(sequence)) {
    return next(fcinfo);
  }
  RequirePrivilege(sequence, ACL_USAGE | ACL_SELECT);
  return Int64GetDatum(DrawnHere().values.at(sequence));
}

Datum LastValue(PGFunction next, FunctionCallInfo fcinfo) {
  const Oid sequence = DrawnHere().last;
  if (!OidIsValid(sequence) || get_rel_relkind(sequence) != RELKIND_SEQUENCE ||
      PostgresDefines(lastval, InvalidOid)) {
    DrawnHere().last = InvalidOid;
    return next(fcinfo);  // a routed client may have brought a value
  }
  return OidFunctionCall1(F_CURRVAL, ObjectIdGetDatum(sequence));
}

Node* ReplaceIdentities(Node* node, void* context) {
  if (node == nullptr) {
    return nullptr;
  }
  if (IsA(node, NextValueExpr)) {
    const NextValueExpr* next = castNode(NextValueExpr, node);
    Node* value = InternalCall("fusion_next_identity", INT8OID, next->seqid);
    return value == nullptr ? node
                            : coerce_to_target_type(nullptr, value, INT8OID, next->typeId, -1,
                                                    COERCION_ASSIGNMENT, COERCE_IMPLICIT_CAST, -1);
  }
  return IsA(node, Query)
             ? reinterpret_cast<Node*>(query_tree_mutator(
                   castNode(Query, node), compat::Walker(ReplaceIdentities), context, 0))
             : expression_tree_mutator(node, compat::Walker(ReplaceIdentities), context);
}

}  // namespace

void AddSource(Source source) {
  static std::size_t count = 0;
  if (count == 0) {
    hooks::AroundBuiltin<hooks::Layer::kStandbySequences, F_NEXTVAL, CallNextValue>();
    hooks::AroundBuiltin<hooks::Layer::kStandbySequences, F_CURRVAL, CurrentValue>();
    hooks::AroundBuiltin<hooks::Layer::kStandbySequences, F_LASTVAL, LastValue>();
    InstallAccessMode();
  }
  g_sources.at(count++) = source;
}

bool IsServedByPrimary(Oid sequence) {
  if (PresentSource() == nullptr || !UserMayWrite()) {
    return false;
  }
  LockRelationOid(sequence, RowExclusiveLock);
  return get_rel_relkind(sequence) == RELKIND_SEQUENCE;
}

void RequirePrivilege(Oid sequence, AclMode modes) {
  if (pg_class_aclcheck(sequence, GetUserId(), modes) != ACLCHECK_OK) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied for sequence %s", get_rel_name(sequence))));
  }
}

std::optional<int64_t> LastValueOfSession(Oid sequence) {
  if (const auto own = DrawnHere().values.find(sequence); own != DrawnHere().values.end()) {
    return own->second;
  }
  int64 carried = 0;
  return hooks::g_router.find_current_value(sequence, &carried) ? std::optional<int64_t>(carried)
                                                                : std::nullopt;
}

void NoteSetValue(Oid sequence, int64_t value) {
  DrawnHere().values[sequence] = value;
  hooks::g_router.note_set_value(sequence, value);
}

Query* RewriteIdentities(Query* query) {
  return query->commandType == CMD_SELECT && !query->hasModifyingCTE
             ? query
             : castNode(Query, ReplaceIdentities(reinterpret_cast<Node*>(query), nullptr));
}

Node* InternalCall(const char* name, Oid result, uint32_t argument) {
  const Oid function = pg::FindInternalFunction(name, 1);
  Const* constant =
      makeConst(INTERNALOID, -1, InvalidOid, sizeof(Datum), UInt32GetDatum(argument), false, true);
  return OidIsValid(function)
             ? reinterpret_cast<Node*>(makeFuncExpr(function, result, list_make1(constant),
                                                    InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL))
             : nullptr;
}

void EndTransaction() {
  g_ran_on_primary = !TransactionStartedDuringRecovery();
}

void ForgetDrawnValues() {
  DrawnHere() = {};
}

}  // namespace pgquorum::member::standby_sequences

PGQUORUM_FUNCTION(pgquorum_fusion_next_identity) {
  return Int64GetDatum(pgquorum::member::standby_sequences::NextValue(PG_GETARG_OID(0), false));
}

// The catalogs name the other three for the plans of release 0.2.0.
PGQUORUM_FUNCTION(pgquorum_fusion_nextval) {
  return Int64GetDatum(pgquorum::member::standby_sequences::NextValue(PG_GETARG_OID(0), true));
}

PGQUORUM_FUNCTION(pgquorum_fusion_currval) {
  return OidFunctionCall1(F_CURRVAL, PG_GETARG_DATUM(0));
}

PGQUORUM_FUNCTION(pgquorum_fusion_lastval) {
  return pgquorum::member::standby_sequences::LastValue(lastval, fcinfo);
}
