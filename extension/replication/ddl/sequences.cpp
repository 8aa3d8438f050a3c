#include "extension/replication/ddl/sequences.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/relation.h"
#include "access/xact.h"
#include "access/xloginsert.h"
#include "catalog/objectaccess.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
}

#include <utility>

#include "bgworkers/replication/remote/site_branches.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/transaction_events.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/sequence_state.h"
#include "pgcommon/stopwatch.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kDeliverAgainMs = 5'000;

// Those that the transaction has opened, also in savepoints that it has rolled back since.
List* g_opened_sequences = NIL;

int128 NextValueOf(const FormData_pg_sequence_data& state, const FormData_pg_sequence& definition) {
  return int128{state.last_value} + (state.is_called ? definition.seqincrement : 0);
}

// For a sequence at rest. pgcommon/sequence_state.h has the encoding.
int128 FirstUnusedOf(const FormData_pg_sequence_data& state,
                     const FormData_pg_sequence& definition) {
  return NextValueOf(state, definition) + (state.log_cnt < 0 ? state.log_cnt + 1 : 0);
}

void SetFirstUnused(FormData_pg_sequence_data& state, const FormData_pg_sequence& definition,
                    int128 unused) {
  const int128 skipped = Max(NextValueOf(state, definition) - unused, 0);
  state.log_cnt = -1 - static_cast<int64>(Min(skipped, PG_INT64_MAX));
}

// Goes forward by whole increments, and so stays on this site's values.
void MoveTo(FormData_pg_sequence_data& state, const FormData_pg_sequence& definition,
            int128 unused) {
  const int128 step = definition.seqincrement;
  int128 next = NextValueOf(state, definition);
  next += Max(unused - next + step - 1, 0) / step * step;
  const int128 beyond = Max(next - definition.seqmax + step - 1, 0) / step * step;
  state.is_called = beyond > 0;  // exhausted
  state.last_value = static_cast<int64>(next - beyond);
  SetFirstUnused(state, definition, unused);
}

// Atomic against nextval(), and like it not undone by a rollback. `change` gets the state and the
// definition, must not raise, and returns whether it has changed the state.
template <typename Change>
void ChangeSequence(Oid sequence, Change change) {
  Relation relation = relation_open(sequence, RowExclusiveLock);
  const FormData_pg_sequence definition = pg::SequenceDefinition(sequence);
  if (definition.seqincrement <= 0) {
    elog(ERROR, "relation %u is no ascending sequence", sequence);
  }
  GetTopTransactionId();  // the commit then flushes the WAL, and waits for standbys
  const Buffer buffer = ReadBuffer(relation, 0);
  LockBuffer(buffer, BUFFER_LOCK_EXCLUSIVE);
  FormData_pg_sequence_data state = pg::SequenceState(buffer);
  if (change(state, definition)) {
    START_CRIT_SECTION();
    FormData_pg_sequence_data& stored = pg::SequenceState(buffer);
    stored.last_value = state.last_value;
    stored.log_cnt = state.log_cnt;
    stored.is_called = state.is_called;
    MarkBufferDirty(buffer);
    if (RelationNeedsWAL(relation)) {
      log_newpage_buffer(buffer, true);
    }
    END_CRIT_SECTION();
  }
  UnlockReleaseBuffer(buffer);
  relation_close(relation, NoLock);
}

FormData_pg_sequence_data LockAndReadSequence(Oid sequence) {
  Relation relation = relation_open(sequence, RowExclusiveLock);
  const FormData_pg_sequence_data state = pg::ReadSequenceState(relation);
  relation_close(relation, NoLock);
  return state;
}

bool MaySeed(Oid sequence, bool check_privilege) {
  return !XactReadOnly && !IsInParallelMode() && pg::MayBeSpread(sequence) &&
         (HasChangedSchema() || compat::OwnsRelation(sequence)) &&
         (!check_privilege ||
          pg_class_aclcheck(sequence, GetUserId(), ACL_USAGE | ACL_UPDATE) == ACLCHECK_OK) &&
         pg::IsAtRest(LockAndReadSequence(sequence));
}

int64 DrawValue(Oid sequence, bool check_privilege) {
  const char* seed =
      MaySeed(sequence, check_privilege)
          ? pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.seed_value('%u')", sequence))
          : nullptr;
  return seed != nullptr ? pg_strtoint64(seed) : nextval_internal(sequence, check_privilege);
}

bool RealignAndDeliver() {
  static bool realigned = false;
  BeginWorkOnExtension();
  bool delivered = true;
  if (pg::IsInstalled() &&
      Holds("pg_catalog.to_regclass('pgquorum_internal.pending_setval') IS NOT NULL")) {
    if (!realigned) {
      pg::AskAsSuperuser("SELECT pgquorum_internal.realign_interrupted_seeds()");
    }
    delivered = Holds("NOT EXISTS (SELECT FROM pgquorum_internal.pending_setval)") ||
                pg::AskAsSuperuser("SELECT pgquorum_internal.deliver_setvals()")[0] == 't';
  }
  EndWork();
  realigned = true;
  return delivered;
}

}  // namespace

void CloseSequences(XactEvent event) {
  List* opened = std::exchange(g_opened_sequences, NIL);
  if (opened == NIL || (event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE) ||
      !pg::IsInstalled()) {
    return;
  }
  StringInfoData oids;
  initStringInfo(&oids);
  for (int i = 0; i < list_length(opened); ++i) {
    appendStringInfo(&oids, "%s%u", i > 0 ? "," : "", list_nth_oid(opened, i));
  }
  pg::AskAsSuperuser(psprintf("SELECT pgquorum_internal.close_sequences('{%s}')", oids.data));
}

void MaintainSequences() {
  static Stopwatch since_failure;
  static Status status;
  if (!since_failure.HasRun(kDeliverAgainMs)) {
    return;
  }
  bool delivered = false;
  status = pg::Try([&delivered] { delivered = RealignAndDeliver(); });
  if (!status.ok()) {
    AbortOutOfAnyTransaction();
    MemoryContextSwitchTo(TopMemoryContext);
    ereport(LOG, (errmsg("pgquorum: could not maintain the replicated sequences: %s",
                         status.message().c_str())));
  }
  if (!delivered) {
    since_failure.Start();
  }
}

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_nextval) {
  InvokeFunctionExecuteHook(F_NEXTVAL);  // a router must learn that the session has a currval()
  PG_RETURN_INT64(pgquorum::replication::server::DrawValue(PG_GETARG_OID(0), true));
}

PGQUORUM_FUNCTION(pgquorum_next_identity) {
  PG_RETURN_INT64(pgquorum::replication::server::DrawValue(PG_GETARG_OID(0), false));
}

// LOCK TABLE takes no sequences.
PGQUORUM_FUNCTION(pgquorum_lock_sequence) {
  LockRelationOid(PG_GETARG_OID(0), ShareRowExclusiveLock);
  PG_RETURN_VOID();
}

// (seq, increment, start, restart)
PGQUORUM_FUNCTION(pgquorum_alter_sequence) {
  const Oid sequence = PG_GETARG_OID(0);
  LockRelationOid(sequence, ShareRowExclusiveLock);
  Relation relation = relation_open(sequence, NoLock);
  AlterSeqStmt* alter = makeNode(AlterSeqStmt);
  alter->sequence = makeRangeVar(get_namespace_name(RelationGetNamespace(relation)),
                                 pstrdup(RelationGetRelationName(relation)), -1);
  relation_close(relation, NoLock);
  for (const char* option : {"increment", "start", "restart"}) {
    Float* value =
        makeFloat(psprintf(INT64_FORMAT, PG_GETARG_INT64(1 + list_length(alter->options))));
    alter->options =
        lappend(alter->options, makeDefElem(pstrdup(option), reinterpret_cast<Node*>(value), -1));
  }
  AlterSequence(make_parsestate(nullptr), alter);
  CommandCounterIncrement();
  PG_RETURN_VOID();
}

PGQUORUM_FUNCTION(pgquorum_close_sequence_at_commit) {
  using namespace pgquorum::replication::server;
  FollowTransactions();
  MemoryContext caller = MemoryContextSwitchTo(TopTransactionContext);
  g_opened_sequences = lappend_oid(g_opened_sequences, PG_GETARG_OID(0));
  MemoryContextSwitchTo(caller);
  PG_RETURN_VOID();
}

// (seq, last_value, is_called, unused)
PGQUORUM_FUNCTION(pgquorum_mark_sequence) {
  using namespace pgquorum::replication::server;
  ChangeSequence(PG_GETARG_OID(0), [fcinfo](auto& state, const auto& definition) {
    SetFirstUnused(state, definition, PG_GETARG_INT64(3));
    return state.last_value == PG_GETARG_INT64(1) && state.is_called == PG_GETARG_BOOL(2);
  });
  PG_RETURN_VOID();
}

// (seq, floor)
PGQUORUM_FUNCTION(pgquorum_advance_sequence) {
  using namespace pgquorum::replication::server;
  const int64 floor = PG_GETARG_INT64(1);
  ChangeSequence(PG_GETARG_OID(0), [floor](auto& state, const auto& definition) {
    const int128 reached = pgquorum::pg::IsAtRest(state) ? FirstUnusedOf(state, definition)
                                                         : NextValueOf(state, definition);
    MoveTo(state, definition, floor);
    return floor > reached;
  });
  PG_RETURN_VOID();
}

// (seq, block, below). Only PostgreSQL's own functions set what currval() and lastval() return. The
// lock hides the states that they pass through; a transaction that has drawn prevents it.
PGQUORUM_FUNCTION(pgquorum_draw_reserved) {
  using namespace pgquorum::replication::server;
  const Oid sequence = PG_GETARG_OID(0);
  if (!ConditionalLockRelationOid(sequence, ShareRowExclusiveLock)) {
    PG_RETURN_NULL();
  }
  const FormData_pg_sequence definition = pgquorum::pg::SequenceDefinition(sequence);
  FormData_pg_sequence_data after = LockAndReadSequence(sequence);
  const int128 value = FirstUnusedOf(after, definition);
  const int128 unused = value + PG_GETARG_INT64(1);
  const bool draws = pgquorum::pg::IsAtRest(after) && unused <= PG_GETARG_INT64(2);
  if (draws) {
    MoveTo(after, definition, unused);
    HOLD_INTERRUPTS();
    nextval_internal(sequence, false);
    DirectFunctionCall2(setval_oid, ObjectIdGetDatum(sequence),
                        Int64GetDatum(static_cast<int64>(value)));
    ChangeSequence(sequence, [&after](auto& state, const auto&) {
      state = after;
      return true;
    });
    RESUME_INTERRUPTS();
  }
  UnlockRelationOid(sequence, ShareRowExclusiveLock);
  fcinfo->isnull = !draws;
  PG_RETURN_INT64(static_cast<int64>(value));
}
