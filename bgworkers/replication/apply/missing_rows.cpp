#include "bgworkers/replication/apply/missing_rows.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "executor/executor.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

namespace {

// Whether somebody else has written of the key into a catalogue that begins with table and key, in
// a transaction that may not have ended. `older`: what is older than this one is no news.
bool OthersWrote(Catalogue catalogue, Oid root, bytea* key, const ApplyContext& context,
                 bool older) {
  SnapshotData everything;
  InitDirtySnapshot(everything);
  CatalogueScan scan = ScanCatalogue(catalogue, root, key, &everything);
  bool found = false;
  HeapTuple tuple = nullptr;
  while (!found && HeapTupleIsValid(tuple = scan.Next())) {
    RowStamp stamp = StampOf(HeapTupleHeaderGetRawXmin(tuple->t_data));
    bool news = !older || StampHere(stamp, context.own_site, context.stamp) > context.stamp;
    found = TransactionIdIsValid(everything.xmin) || TransactionIdIsValid(everything.xmax) ||
            (!stamp.own_transaction && news);
  }
  scan.End();
  return found;
}

}  // namespace

Solitude LookAround() {
  TransactionId own = GetTopTransactionId();  // now, or it would look like another's later
  Snapshot snapshot = GetLatestSnapshot();
  FullTransactionId next = ReadNextFullTransactionId();
  // What has begun since the last one that ended is not in the snapshot's list.
  bool mine = TransactionIdFollowsOrEquals(own, snapshot->xmax);
  bool alone =
      snapshot->xcnt == 0 && XidFromFullTransactionId(next) - snapshot->xmax == (mine ? 1U : 0U);
  return {alone ? U64FromFullTransactionId(next) : 0};
}

bool StillAlone(const Solitude& alone) {
  return alone.next == U64FromFullTransactionId(ReadNextFullTransactionId());
}

void CheckNobodyElse(const ApplyContext& context, Relation relation, const Key& key, bytea* bytes,
                     bool written, Execution& run) {
  const TableRules& rules = RulesOf(relation);
  Catalogue catalogue = rules.keeps_state ? Catalogue::kRowState : Catalogue::kTombstone;
  if (written ? OthersWrote(catalogue, rules.root, bytes, context, !rules.keeps_state)
              : LockByKey(relation, key, LockTupleExclusive, run.remote, run.local)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("a row of table \"%s\" was written by two sites' workers at once",
                           RelationGetRelationName(relation))));
  }
}

}  // namespace pgquorum::replication::server
