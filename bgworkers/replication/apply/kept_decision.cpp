#include "bgworkers/replication/apply/kept_decision.h"

#include <utility>
#include <vector>

#include "multimaster/conflict/by_stamp.h"
#include "multimaster/errors.h"

extern "C" {
#include "nodes/lockoptions.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/conflict_function.h"
#include "bgworkers/replication/metadata/counter_columns.h"
#include "pgcommon/boundary.h"
#include "pgcommon/folds.h"

namespace pgquorum::replication::server {

namespace {

// The key is what both have; the function has no say in it.
std::optional<Image> AskFunction(ApplyWork& work, const ApplyFacts& facts,
                                 const CustomInput& input) {
  const Image& known = input.b != nullptr ? *input.b : *input.a;
  if (!work.failure.ok()) {
    return known;  // its transaction has failed: nothing runs in it any more
  }
  Result<std::optional<Image>> answer = AskConflictFunction(facts.relation, *facts.rules, input);
  if (!answer.ok()) {
    work.failure = answer.status();
    return known;
  }
  std::optional<Image> image = std::move(answer).value();
  for (int i = 0; image && i < facts.key->count; ++i) {
    auto place = static_cast<std::size_t>(facts.key->columns[i] - 1);
    (*image)[place] = known[place];
  }
  return image;
}

TablePolicy PolicyOf(ApplyWork& work, const ApplyFacts& facts) {
  TablePolicy policy = PolicyOf(*facts.rules, facts.columns);
  policy.custom = [&](const CustomInput& input) { return AskFunction(work, facts, input); };
  if (facts.whole) {
    policy.check = [](const Image&) { return false; };
  }
  return policy;
}

Change ChangeOf(ApplyWork& work, const ApplyFacts& facts, const RowShape& shape) {
  const Stamp& stamp = facts.context->stamp;
  const Knowledge& known = facts.row->known;
  Change change;
  change.operation = facts.row->operation;
  Version& version = change.version;
  version.stamp = stamp;
  version.dot = DotOf(stamp);
  version.deleted = change.operation == Operation::kDelete;
  if (shape.by_causality) {
    version.seen = known.seen;
    // A writer knows what its site wrote before.
    version.seen.Raise(stamp.origin, stamp.hlc.value() - 1);
    if (known.base && known.base->origin == stamp.origin) {  // its stable line (StableBase)
      KnowUpTo(known.base->hlc, work.local, version);
    }
  }
  if (shape.bases && !known.before.empty()) {
    version.before = work.before.image;
  }
  if (!version.deleted) {
    version.image = work.incoming.image;
    if (shape.births) {
      bool inserted = change.operation == Operation::kInsert;
      version.birth = inserted ? stamp : known.birth ? known.birth : kBeforeAll;
    }
    change.merging = {known.life, work.incoming.merging};
    for (const Stamp& mark : facts.marks) {
      version.marks.push_back({mark, DotOf(mark)});
    }
  }
  return change;
}

// Takes a change in, or what another site knows.
Result<Decision> Joined(ApplyWork& work, const ApplyFacts& facts, const Surroundings& around) {
  RowShape shape = around.policy.shape();
  // A copy brings the tombstone also of a row that the same transaction has inserted again.
  bool undone = facts.remote != nullptr && facts.context->copied &&
                facts.row->operation == Operation::kDelete && work.local.newest &&
                work.local.newest->stamp == facts.context->stamp;
  if (facts.remote == nullptr || undone) {
    work.change = Change();
    work.change.version.deleted = true;  // there is no image that came
    return Learn(work.local, undone ? work.local : work.knowledge, around);
  }
  work.change = ChangeOf(work, facts, shape);
  Supersede(work.local, work.change, shape);
  if (!shape.by_causality) {
    work.change.base =
        KnownToWriter(HighestStamp(work.local), facts.row->known.base, facts.context->stamp);
  }
  return Decide(work.local, work.change, around);
}

void AddTombstone(RowState& state, const Stamp& stamp) {
  bool known = (state.newest && stamp <= state.newest->stamp) ||
               (state.deleted && stamp <= state.deleted->stamp);
  if (stamp && !known) {
    Version& deletion = state.deleted.emplace();
    deletion.stamp = stamp;
    deletion.dot = DotOf(stamp);
    deletion.deleted = true;
  }
}

Status Decided(ApplyWork& work, const ApplyFacts& facts) {
  work.failure = Status::Ok();
  TablePolicy policy = PolicyOf(work, facts);
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  Result<RowState> local =
      Load(facts.kept ? &work.kept : nullptr, facts.live ? &work.here : nullptr, around);
  if (!local.ok()) {
    return local.status();
  }
  work.local = std::move(local).value();
  AddTombstone(work.local, work.tombstone);
  Result<Decision> decision = Joined(work, facts, around);
  if (!decision.ok()) {
    return decision.status();
  }
  work.decision = std::move(decision).value();
  if (work.decision.row.live && work.decision.row.image.size() < policy.columns) {
    return Status::Error(kErrMalformedState,
                         "row metadata of a replicated row has no column values");
  }
  return work.failure;
}

Datum MergedDatum(const std::string& bytes) {
  return PointerGetDatum(cstring_to_text_with_len(bytes.data(), static_cast<int>(bytes.size())));
}

// The presented row: columns of the one that came, of the one that is here, or of another version.
void FillResult(const ApplyWork& work, const TableRules& rules, Relation relation, bool live,
                Execution& run) {
  TupleDesc descriptor = RelationGetDescr(relation);
  const Decision& decision = work.decision;
  bool removal = work.change.version.deleted;
  for (int i = 0; i < descriptor->natts; ++i) {
    auto place = static_cast<std::size_t>(i);
    Datum& value = run.remote->tts_values[i];
    bool& is_null = run.remote->tts_isnull[i];
    if (rules.Merges(static_cast<AttrNumber>(i + 1))) {
      const std::vector<std::string>& merged = decision.after.merging.values;
      is_null = place >= merged.size() || merged[place].empty();
      value = is_null ? 0 : MergedDatum(merged[place]);
      continue;
    }
    const Value& wanted = decision.row.image[place];
    if (TupleDescAttr(descriptor, i)->attisdropped) {
      is_null = true;
      continue;
    }
    if (!removal && wanted == work.change.version.image[place]) {
      continue;
    }
    if (live && wanted == work.here.image[place]) {
      value = run.local->tts_values[i];
      is_null = run.local->tts_isnull[i];
      continue;
    }
    is_null = wanted.kind != Value::Kind::kData;
    value = is_null ? 0 : FromText(relation, static_cast<AttrNumber>(i + 1), wanted.data.c_str());
  }
}

void Find(const Key& key, Relation relation, Oid root, bytea* bytes, Execution& run, KeptRow& kept,
          bool& live) {
  live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  kept = FindKept(root, bytes);
  if (!live && kept.found) {
    // Whoever inserts the row meanwhile has to know what is kept, or wait.
    kept = LockKept(root, bytes);
    live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  }
}

}  // namespace

ApplyWork& KeptWork() {
  static auto* const work = new ApplyWork;
  return *work;
}

void DecideRow(ApplyWork& work, ApplyFacts& facts, Relation relation, Execution& run) {
  pg::Boundary([&] { return Decided(work, facts); });
  if (!work.decision.row.live) {
    return;
  }
  const TableRules& rules = *facts.rules;
  const Image& image = work.decision.row.image;
  bool summed = rules.counters != nullptr && image != work.change.version.image;
  bool fits = !summed || CountersFit(rules, RelationGetDescr(relation), image);
  if (fits) {
    FillResult(work, rules, relation, facts.live, run);
  }
  if (!fits || ((rules.column_level || summed) && !SatisfiesChecks(run, run.remote))) {
    facts.whole = true;
    pg::Boundary([&] { return Decided(work, facts); });
    if (facts.remote != nullptr) {
      FillSlot(*facts.remote, facts.row->image, relation, run.remote);
    }
    FillResult(work, rules, relation, facts.live, run);
  }
}

void TakeHere(ApplyWork& work, ApplyFacts& facts, bytea* bytes, Execution& run, KeptRow& kept) {
  const TableRules& rules = *facts.rules;
  crdt_types::TakeFolds(work.folds);
  if (facts.only_reads) {
    facts.live = FindByKey(facts.relation, *facts.key, run.remote->tts_values, GetActiveSnapshot(),
                           AccessShareLock, run.local);
    kept = FindKept(rules.root, bytes, GetActiveSnapshot());
  } else {
    facts.alone = LookAround();
    Find(*facts.key, facts.relation, rules.root, bytes, run, kept, facts.live);
  }
  facts.kept = kept.found;
  uint16_t own_site = facts.context->own_site;
  const Stamp& stamp = facts.context->stamp;
  RowStamp deleted = {};
  bool tombstone = !rules.keeps_state && FindTombstone(rules.root, bytes, &deleted);
  work.tombstone = tombstone ? StampHere(deleted, own_site, stamp) : Stamp();
  if (kept.found) {
    TakeKept(kept, own_site, stamp, work.kept);
  }
  if (facts.live) {
    TakeStoredRow(rules, run.local, own_site, stamp, work.here);
  }
}

Result<bool> StateToKeep(ApplyWork& work, const ApplyFacts& facts, bool shown) {
  TablePolicy policy = PolicyOf(work, facts);
  Surroundings around{policy, Stamp(), work.folds, StableLine()};
  Result<std::optional<std::string>> bytes =
      ToKeep(facts.kept ? &work.kept : nullptr, work.decision.after, shown ? &work.result : nullptr,
             around);
  if (!bytes.ok()) {
    return bytes.status();
  }
  bool needed = bytes.value().has_value();
  work.bytes = std::move(bytes).value().value_or("");
  return needed;
}

}  // namespace pgquorum::replication::server
