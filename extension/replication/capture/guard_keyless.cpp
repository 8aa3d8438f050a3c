#include "extension/replication/capture/guard_keyless.h"

#include <utility>

#include "multimaster/conflict/pending.h"

extern "C" {
#include "access/htup_details.h"
#include "utils/inval.h"
#include "utils/rel.h"
}

#include "extension/replication/capture/guard_kept.h"
#include "extension/replication/capture/guard_trigger.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/row_history.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/settings.h"
#include "pgcommon/ask.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

Oid g_changeable[127];

void ForgetChangeable(Datum, Oid relation) {
  for (Oid& one : g_changeable) {
    one = !OidIsValid(relation) || one == relation ? InvalidOid : one;
  }
}

// Release 0.2.0 cannot read a row without values. Only an insert-only table can reach such a site.
void RequireSendableRow(Relation relation) {
  for (int i = 0; i < RelationGetDescr(relation)->natts; ++i) {
    if (Travels(TupleDescAttr(RelationGetDescr(relation), i))) {
      return;
    }
  }
  const char* changeable = psprintf(
      "SELECT 1 FROM pgquorum_internal.changeable_table"
      " WHERE changeable AND relation OPERATOR(pg_catalog.=) '%u'",
      RulesOf(relation).root);
  if (!HasRowHistory() || pg::AskAsSuperuser(changeable) == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("insert-only table \"%s\" has no column whose values could be sent",
                           RelationGetRelationName(relation))));
  }
}

void RefuseWhatNeedsKey(const TriggerData* data) {
  static HotBool eager("pgquorum.eager_transactions");
  const char* why = nullptr;
  if (*eager) {
    why = "An eager transaction locks rows by their keys.";
  } else if (TRIGGER_FIRED_BY_UPDATE(data->tg_event) &&
             RulesOf(data->tg_relation).HasMergingValues()) {
    why = "Its counters or CRDT columns could not be merged with concurrent updates.";
  }
  if (why != nullptr) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot change a row of replicated table \"%s\", which has no key",
                           RelationGetRelationName(data->tg_relation)),
                    errdetail_internal("%s", why), errhint("Add a primary key to the table.")));
  }
}

// A write here is not replayed, so it must be newer than all that was, even if the clock was set
// back. The lock on the table keeps the mark where it is.
void WaitForReplayedChanges(Oid table) {
  static struct {
    Oid table;
    LocalTransactionId transaction;
  } waited[31];
  auto& last = waited[table % lengthof(waited)];
  if (last.table != table || last.transaction != compat::MyLocalTransactionId()) {
    if (const Stamp mark = MarkOf(table, HistoryMark::kReplayed)) {
      WaitForClock(static_cast<TimestampTz>(mark.hlc.value()));
    }
    last = {table, compat::MyLocalTransactionId()};
  }
}

void RecordRemoval(const TriggerData* data, Oid table, const RowStamp& written) {
  Relation relation = data->tg_relation;
  const uint16_t site = FactsOfGroup().own_site;
  const Stamp mine = PendingStamp({SiteId(site), 1});
  if (written.time != 0) {
    WaitForClock(written.time);
  }
  const RowImage before = ImageOf(relation, data->tg_trigtuple);
  keyless::Change change{mine, written.own_transaction, before.digest, std::nullopt};
  RowImage after;
  if (TRIGGER_FIRED_BY_UPDATE(data->tg_event)) {
    after = ImageOf(relation, data->tg_newtuple);
    change.after = after.digest;
  }
  PutHistory(table, {keyless::OrdinaryEntry(change, StampHere(written, site, mine)), before.texts,
                     after.texts});
  if (change.own) {
    LogBase(RelationGetRelid(relation), KeyBytes(relation, Key{}, data->tg_trigtuple), false, mine);
  }
}

}  // namespace

void RequireChangeable(Relation relation) {
  const Oid id = RelationGetRelid(relation);
  Oid& known = g_changeable[id % lengthof(g_changeable)];
  if (known == id || OidIsValid(compat::PrimaryKeyIndex(relation)) ||
      FindRules(relation) == nullptr) {
    return;
  }
  if (!HasRowHistory()) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot update or delete rows of insert-only table \"%s\"",
                           RelationGetRelationName(relation)),
                    errdetail("It has no primary key, and this site has the SQL objects of an "
                              "older release."),
                    errhint("Run ALTER EXTENSION pgquorum UPDATE at every site.")));
  }
  static bool listening = false;
  if (!std::exchange(listening, true)) {
    CacheRegisterRelcacheCallback(ForgetChangeable, 0);
  }
  pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.require_changeable('%u')", RulesOf(relation).root));
  known = id;
}

void GuardKeylessRow(const TriggerData* data) {
  const Oid table = RulesOf(data->tg_relation).root;
  WaitForReplayedChanges(table);
  if (TRIGGER_FIRED_BY_INSERT(data->tg_event)) {
    RequireSendableRow(data->tg_relation);
    return;
  }
  RefuseWhatNeedsKey(data);
  if (!TRIGGER_FIRED_BY_UPDATE(data->tg_event) || !LeavesItsPartition(data)) {
    RecordRemoval(data, table, StampOf(HeapTupleHeaderGetRawXmin(data->tg_trigtuple->t_data)));
  }
}

void GuardDisplacedKeyless(const TriggerData& data, const Stamp& written) {
  const Oid table = RulesOf(data.tg_relation).root;
  WaitForReplayedChanges(table);
  RecordRemoval(
      &data, table,
      {false, static_cast<TimestampTz>(written.hlc.value()), written.origin.site.value()});
}

}  // namespace pgquorum::replication::server
