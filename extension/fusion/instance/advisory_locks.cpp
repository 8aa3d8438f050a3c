#include <algorithm>
#include <array>
#include <map>

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/instance/remote_waits.h"

#include "extension/fusion/instance/advisory_locks.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xlog.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/syscache.h"
}

#include "pgcommon/internal_function.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::fusion::server {
namespace {

enum class Verb : uint8_t { kLock, kTry, kUnlock, kUnlockAll };

struct AdvisoryFunction {
  std::array<Oid, 2> oids;  // with one key, and with two
  Verb verb;
  LOCKMODE mode = ExclusiveLock;
  bool session = true;
};

#define PGQUORUM_KEYS(name) \
  { F_##name##_INT8, F_##name##_INT4_INT4 }
constexpr auto kAdvisoryFunctions = std::to_array<AdvisoryFunction>({
    {PGQUORUM_KEYS(PG_ADVISORY_LOCK), Verb::kLock},
    {PGQUORUM_KEYS(PG_ADVISORY_LOCK_SHARED), Verb::kLock, ShareLock},
    {PGQUORUM_KEYS(PG_ADVISORY_XACT_LOCK), Verb::kLock, ExclusiveLock, false},
    {PGQUORUM_KEYS(PG_ADVISORY_XACT_LOCK_SHARED), Verb::kLock, ShareLock, false},
    {PGQUORUM_KEYS(PG_TRY_ADVISORY_LOCK), Verb::kTry},
    {PGQUORUM_KEYS(PG_TRY_ADVISORY_LOCK_SHARED), Verb::kTry, ShareLock},
    {PGQUORUM_KEYS(PG_TRY_ADVISORY_XACT_LOCK), Verb::kTry, ExclusiveLock, false},
    {PGQUORUM_KEYS(PG_TRY_ADVISORY_XACT_LOCK_SHARED), Verb::kTry, ShareLock, false},
    {PGQUORUM_KEYS(PG_ADVISORY_UNLOCK), Verb::kUnlock},
    {PGQUORUM_KEYS(PG_ADVISORY_UNLOCK_SHARED), Verb::kUnlock, ShareLock},
    {{F_PG_ADVISORY_UNLOCK_ALL, F_PG_ADVISORY_UNLOCK_ALL}, Verb::kUnlockAll},
});
#undef PGQUORUM_KEYS

const AdvisoryFunction* AdvisoryFunctionOf(Oid oid) {
  const auto* found = std::ranges::find_if(kAdvisoryFunctions, [oid](const AdvisoryFunction& f) {
    return f.oids[0] == oid || f.oids[1] == oid;
  });
  return found == kAdvisoryFunctions.end() ? nullptr : found;
}

struct GlobalLock {
  LockMode mode = LockMode::kNl;
  // The value's length plus one, or 0 for NULL; then its bytes.
  std::array<char, LockValue::kSize> block = {};
  bool written = false;
};

// What the service may hold for this process.
std::map<ResourceId, GlobalLock>& GlobalLocks() {
  static auto* held = new std::map<ResourceId, GlobalLock>();
  return *held;
}
bool g_transaction_holds = false;

ResourceId ResourceOf(FunctionCallInfo call) {
  const uint64_t keys = static_cast<uint64_t>(call->nargs) - 1;
  const uint64_t key = keys == 1 ? static_cast<uint64_t>(DatumGetInt64(call->args[1].value))
                                 : uint64_t{DatumGetUInt32(call->args[1].value)} << 32 |
                                       DatumGetUInt32(call->args[2].value);
  return {uint64_t{MyDatabaseId} << 32 | keys, key};
}

// As PostgreSQL's functions make it.
LOCKTAG AdvisoryTag(ResourceId resource) {
  LOCKTAG tag;
  SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, static_cast<uint32_t>(resource.key >> 32),
                       static_cast<uint32_t>(resource.key), static_cast<uint16_t>(resource.space));
  return tag;
}

LockMode LocalMode(ResourceId resource) {
  const LOCKTAG tag = AdvisoryTag(resource);
  return compat::HoldsLock(tag, ExclusiveLock) ? LockMode::kEx
         : compat::HoldsLock(tag, ShareLock)   ? LockMode::kPr
                                               : LockMode::kNl;
}

// Raises nothing. It fails only when the service has ended, and with it the life and its locks.
void LowerTo(ResourceId resource, LockMode mode) {
  const auto held = GlobalLocks().find(resource);
  if (held == GlobalLocks().end() || held->second.mode <= mode) {
    return;
  }
  GlobalLock& lock = held->second;
  const std::string_view value(lock.block.data(),
                               std::exchange(lock.written, false) ? lock.block.size() : 0);
  pg::ErrorText ignored = {};
  WaitWithoutLimit(true);
  pg::Attempt([&] { return Client().Unlock(resource, mode, value); }, ignored);
  WaitWithoutLimit(false);
  lock.mode = mode;
  if (mode == LockMode::kNl) {
    GlobalLocks().erase(held);
  }
}

void LowerAll(bool exiting) {
  for (auto next = GlobalLocks().begin(); next != GlobalLocks().end();) {
    const ResourceId resource = (next++)->first;
    LowerTo(resource, exiting ? LockMode::kNl : LocalMode(resource));
  }
}

// This also finds what was unlocked by DISCARD ALL, or by a call that was not redirected.
void OnRelease(ResourceReleasePhase phase, bool commit, bool top_level, void* /*argument*/) {
  if (phase == RESOURCE_RELEASE_AFTER_LOCKS && (top_level || !commit)) {
    g_transaction_holds = g_transaction_holds && !top_level;
    LowerAll(false);
  }
}

void WatchReleases() {
  static bool watching = false;
  if (!std::exchange(watching, true)) {
    RegisterResourceReleaseCallback(OnRelease, nullptr);
    before_shmem_exit([](int, Datum) { LowerAll(true); }, 0);
  }
}

// kCancelled: an interrupt is pending, or lock_timeout has passed.
Result<LockResult> AskService(ResourceId resource, bool wait, uint64_t since_us) {
  const LockMode mode = LocalMode(resource);
  LowerTo(resource, mode);
  GlobalLock& lock = GlobalLocks()[resource];
  if (std::exchange(lock.mode, mode) == mode) {
    return LockResult::kGranted;
  }
  const auto give_up = [&] {
    return InterruptPending != 0 ||
           (wait && LockTimeout > 0 &&
            (ServerWaits().NowUs() - since_us) / 1000 >= static_cast<uint64_t>(LockTimeout));
  };
  WaitWithoutLimit(wait);
  Result<LockResult> result = Client().Lock(resource, mode, wait, give_up);
  WaitWithoutLimit(false);
  if (!result.ok() || result.value() != LockResult::kGranted) {
    return result;
  }
  lock.block = {};
  Client().GrantedValue().copy(lock.block.data(), lock.block.size());
  // The last holder may have died in its commit, which the new one must see.
  const Status resolved = Client().AwaitProgress([] { return !Member().unresolved.load(); });
  return resolved.ok() ? result : resolved;
}

bool Acquire(ResourceId resource, const AdvisoryFunction& function) {
  Use();
  WatchReleases();
  const bool wait = function.verb == Verb::kLock;
  const LOCKTAG tag = AdvisoryTag(resource);
  for (const uint64_t since = ServerWaits().NowUs();; CheckLockWait(since)) {
    if (LockAcquire(&tag, function.mode, function.session, !wait) == LOCKACQUIRE_NOT_AVAIL) {
      return false;
    }
    LockResult result = LockResult::kCancelled;
    pg::ErrorText error = {};
    const auto ask = [&] {
      const Result<LockResult> answer = AskService(resource, wait, since);
      result = answer.ok() ? answer.value() : result;
      return answer.status();
    };
    const bool answered = pg::Attempt(ask, error);
    if (result == LockResult::kGranted) {
      g_transaction_holds = g_transaction_holds || !function.session;
      return true;
    }
    LockRelease(&tag, function.mode, function.session);
    LowerTo(resource, LocalMode(resource));
    if (!answered) {
      pg::Report(ERROR, error);
    }
    if (result == LockResult::kDeadlock) {
      pgstat_report_deadlock();
      ereport(ERROR, (errcode(ERRCODE_T_R_DEADLOCK_DETECTED), errmsg("deadlock detected"),
                      errdetail("The session waits for an advisory lock of another fusion "
                                "instance that in turn waits for it.")));
    }
    if (result == LockResult::kNotAvailable) {
      return false;
    }
  }
}

// The first argument is PostgreSQL's function, the others are its own.
Datum CallAdvisory(FunctionCallInfo call) {
  const Oid oid = DatumGetObjectId(call->args[0].value);
  if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(oid),
                                        CStringGetTextDatum("EXECUTE")))) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied for function %s", get_func_name(oid))));
  }
  const AdvisoryFunction& function = *AdvisoryFunctionOf(oid);
  if (function.verb == Verb::kUnlockAll) {
    const Datum result = OidFunctionCall0(oid);
    LowerAll(false);
    return result;
  }
  const ResourceId resource = ResourceOf(call);
  if (function.verb != Verb::kUnlock && StandbysMayJoin()) {
    const bool acquired = Acquire(resource, function);
    return BoolGetDatum(acquired && function.verb == Verb::kTry);
  }
  const Datum result = call->nargs == 2
                           ? OidFunctionCall1(oid, call->args[1].value)
                           : OidFunctionCall2(oid, call->args[1].value, call->args[2].value);
  LowerTo(resource, LocalMode(resource));
  return result;
}

// Raises unless the session holds the key of the first argument, in `mode` or a stronger one.
GlobalLock& HeldLock(FunctionCallInfo fcinfo, LockMode mode) {
  const ResourceId resource = {uint64_t{MyDatabaseId} << 32 | 1,
                               static_cast<uint64_t>(PG_GETARG_INT64(0))};
  const auto held = PG_ARGISNULL(0) ? GlobalLocks().end() : GlobalLocks().find(resource);
  if (held == GlobalLocks().end() || std::min(held->second.mode, LocalMode(resource)) < mode) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the session does not hold this advisory lock%s across instances",
                           mode == LockMode::kEx ? " exclusively" : ""),
                    errhint("Call pg_advisory_lock() first, with ha_mode set to rac.")));
  }
  return held->second;
}

// Without the extension in this database, none.
Oid ReplacementFor(Oid result, int arguments) {
  return pg::FindInternalFunction(
      result == VOIDOID ? "fusion_advisory_void" : "fusion_advisory_bool", arguments + 1);
}

bool IsAdvisoryCall(Node* node) {
  return IsA(node, FuncExpr) && AdvisoryFunctionOf(castNode(FuncExpr, node)->funcid) != nullptr;
}

bool RedirectAdvisoryCall(Node* node) {
  if (IsAdvisoryCall(node)) {
    FuncExpr& call = *castNode(FuncExpr, node);
    if (const Oid ours = ReplacementFor(call.funcresulttype, list_length(call.args));
        OidIsValid(ours)) {
      call.args = lcons(makeConst(INTERNALOID, -1, InvalidOid, sizeof(Datum),
                                  ObjectIdGetDatum(call.funcid), false, true),
                        call.args);
      call.funcid = ours;
    }
  }
  return false;
}

}  // namespace

void RedirectAdvisoryLocks(Query* query) {
  if (IsInstance()) {
    pg::AnyNode(reinterpret_cast<Node*>(query), RedirectAdvisoryCall);
  }
}

bool MayTakeAdvisoryLock(HeapTuple function) {
  if (!IsInstance() ||
      reinterpret_cast<Form_pg_proc>(GETSTRUCT(function))->prolang != SQLlanguageId) {
    return false;
  }
  bool unparsed = false;
  const Datum body = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosqlbody, &unparsed);
  if (!unparsed) {
    return pg::AnyNode(static_cast<Node*>(stringToNode(TextDatumGetCString(body))), IsAdvisoryCall);
  }
  const Datum source = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosrc, &unparsed);
  return !unparsed && strcasestr(TextDatumGetCString(source), "advisory") != nullptr;
}

void RefuseLocalAdvisoryLock(Oid function) {
  const AdvisoryFunction* advisory = StandbysMayJoin() ? AdvisoryFunctionOf(function) : nullptr;
  if (advisory == nullptr || advisory->verb > Verb::kTry) {
    return;
  }
  if (OidIsValid(ReplacementFor(VOIDOID, 1))) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot call %s() here with Cache Fusion", get_func_name(function)),
                    errdetail("The lock would hold on this instance alone."),
                    errhint("Call it in a query, or in a PL/pgSQL function.")));
  }
  if (RecoveryInProgress()) {
    ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
                    errmsg("cannot call %s() on a standby instance in this database",
                           get_func_name(function)),
                    errdetail("Advisory locks span the instances only where the extension pgquorum "
                              "is installed."),
                    errhint("%s", PrimaryHint())));
  }
}

void RefuseToPrepareAdvisoryLocks() {
  if (g_transaction_holds) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot PREPARE a transaction that has taken advisory locks with Cache "
                           "Fusion"),
                    errhint("End such a transaction with COMMIT.")));
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_FUNCTION(pgquorum_fusion_advisory) {
  return pgquorum::fusion::server::CallAdvisory(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_advisory_lock_value) {
  using namespace pgquorum::fusion;
  const auto& block = server::HeldLock(fcinfo, LockMode::kPr).block;
  if (block[0] <= 0 || std::ssize(block) < block[0]) {
    PG_RETURN_NULL();
  }
  PG_RETURN_BYTEA_P(cstring_to_text_with_len(&block[1], block[0] - 1));
}

PGQUORUM_FUNCTION(pgquorum_set_advisory_lock_value) {
  using namespace pgquorum::fusion;
  server::GlobalLock& lock = server::HeldLock(fcinfo, LockMode::kEx);
  decltype(lock.block) block = {};
  if (!PG_ARGISNULL(1)) {
    const bytea* value = PG_GETARG_BYTEA_PP(1);
    const std::size_t size = VARSIZE_ANY_EXHDR(value);
    if (size >= block.size()) {
      ereport(ERROR, (errcode(ERRCODE_STRING_DATA_RIGHT_TRUNCATION),
                      errmsg("the value of a lock can have at most %zu bytes", block.size() - 1)));
    }
    block[0] = static_cast<char>(size + 1);
    memcpy(&block[1], VARDATA_ANY(value), size);
  }
  lock.block = block;
  lock.written = true;
  PG_RETURN_VOID();
}
