#include "bgworkers/replication/apply/composed_rows.h"

#include "bgworkers/replication/apply/kept_decision.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

ComposedRow ComposeRow(uint16_t own_site, Relation relation, bytea* bytes, Execution& run) {
  ApplyWork& work = KeptWork();
  pg::Boundary([&] { work.knowledge = RowState(); });
  const ApplyContext context{own_site, PendingStamp({SiteId(own_site), 1})};
  const Key key = KeyOf(relation);
  FillKey(relation, key, bytes, run.remote);
  ApplyFacts facts = {&context, &RulesOf(relation),
                      relation, &key,
                      nullptr,  nullptr,
                      Marks(),  RelationGetDescr(relation)->natts,
                      false,    false,
                      false};
  facts.only_reads = true;
  KeptRow kept = {};
  TakeHere(work, facts, bytes, run, kept);
  DecideRow(work, facts, relation, run);
  if (work.decision.row.live) {
    ComputeGenerated(run, run.remote);
  }
  return {work.decision.row.live, facts.live, work.decision.row.stamp};
}

}  // namespace pgquorum::replication::server
