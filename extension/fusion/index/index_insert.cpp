// Putting a row's entry into an index, and the check of uniqueness.
#include "extension/fusion/index/index_am.h"

#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "miscadmin.h"
#include "utils/rel.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

// What the rows behind equal keys are. Own changes count as committed.
class TableJudge : public RowJudge {
 public:
  TableJudge(Engine& engine, uint64_t segment) : engine_(engine), segment_(segment) {}

  Result<RowVerdict> Judge(RowAddress at) override {
    Result<TableStore*> table = engine_.Table(segment_);
    if (!table.ok()) {
      return table.status();
    }
    if (Status read = table.value()->ReadHotChain(at, engine_.hot); !read.ok()) {
      return read;
    }
    Result<ChainState> found = StateOfChain(engine_, engine_.hot);
    return found.ok() ? VerdictOf(found.value()) : found.status();
  }

 private:
  Result<RowVerdict> VerdictOf(const ChainState& found) {
    switch (found.state) {
      case VersionState::kLive:
        return RowVerdict{RowState::kLive, 0};
      case VersionState::kNotYet:
      case VersionState::kRemoving:
        return RowVerdict{RowState::kUndecided, found.other.bits()};
      default:
        break;
    }
    Result<bool> dead = IsDeadChain(engine_, engine_.hot);
    if (!dead.ok()) {
      return dead.status();
    }
    return RowVerdict{dead.value() ? RowState::kGone : RowState::kNoMatter, 0};
  }

  Engine& engine_;
  uint64_t segment_;
};

OpenIndex& Opened(Engine& engine, Relation index, IndexInfo* info) {
  if (info->ii_AmCache == nullptr) {
    FindComparisons(index);
    info->ii_AmCache = NewIn<OpenIndex>(info->ii_Context, engine, index);
  }
  return *static_cast<OpenIndex*>(info->ii_AmCache);
}

// A concurrent build inserts versions that have been replaced or deleted meanwhile. Their key may
// be in use again, most often by their own successor.
bool IsObsolete(Engine& engine, uint64_t segment, RowAddress at) {
  RowState state = pg::Boundary([&] { return TableJudge(engine, segment).Judge(at); }).state;
  return state == RowState::kGone || state == RowState::kNoMatter;
}

Uniqueness UniquenessOf(IndexUniqueCheck check) {
  switch (check) {
    case UNIQUE_CHECK_NO:
      return Uniqueness::kNone;
    case UNIQUE_CHECK_YES:
      return Uniqueness::kFull;
    case UNIQUE_CHECK_PARTIAL:
      return Uniqueness::kPartial;
    case UNIQUE_CHECK_EXISTING:
      return Uniqueness::kOnly;
  }
  pg_unreachable();
}

}  // namespace

bool NeverConflicts(Relation index, const bool* nulls) {
  if (index->rd_index->indnullsnotdistinct) {
    return false;
  }
  for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index); ++i) {
    if (nulls[i]) {
      return true;
    }
  }
  return false;
}

void RaiseDuplicate(Relation table, Relation index, IndexTuple key, bool building) {
  Datum values[INDEX_MAX_KEYS];
  bool nulls[INDEX_MAX_KEYS];
  index_deform_tuple(key, RelationGetDescr(index), values, nulls);
  char* text = BuildIndexValueDescription(index, values, nulls);
  if (building) {
    ereport(ERROR, (errcode(ERRCODE_UNIQUE_VIOLATION),
                    errmsg("could not create unique index \"%s\"", RelationGetRelationName(index)),
                    text != nullptr ? errdetail("Key %s is duplicated.", text)
                                    : errdetail("Duplicate keys exist."),
                    errtableconstraint(table, RelationGetRelationName(index))));
  }
  ereport(ERROR, (errcode(ERRCODE_UNIQUE_VIOLATION),
                  errmsg("duplicate key value violates unique constraint \"%s\"",
                         RelationGetRelationName(index)),
                  text != nullptr ? errdetail("Key %s already exists.", text) : 0,
                  errtableconstraint(table, RelationGetRelationName(index))));
  pg_unreachable();
}

bool InsertIntoIndex(Relation index, Datum* values, bool* nulls, ItemPointer tid, Relation table,
                     IndexUniqueCheck check, bool, IndexInfo* info) {
  Engine& engine = Use();
  Announce(engine);
  OpenIndex& opened = Opened(engine, index, info);
  IndexTuple key = FormKey(index, values, nulls);
  Uniqueness uniqueness = UniquenessOf(check);
  if (uniqueness != Uniqueness::kNone && NeverConflicts(index, nulls)) {
    if (uniqueness == Uniqueness::kOnly) {
      return true;
    }
    uniqueness = Uniqueness::kNone;
  }
  // A speculative row that meets another is taken back, so it gets no entry. Whoever met that would
  // wait for this whole transaction, which is about to wait for the other row.
  const bool speculative = uniqueness == Uniqueness::kPartial && index->rd_index->indimmediate;
  uint64_t segment = SegmentOf(table);
  InsertOutcome outcome;
  for (;;) {
    outcome = pg::Boundary([&] {
      TableJudge judge(engine, segment);
      return opened.tree.Insert({KeyOf(key), AddressOf(tid), {}},
                                speculative ? Uniqueness::kFull : uniqueness, &judge);
    });
    if (outcome.conflict == RowState::kLive && uniqueness == Uniqueness::kFull &&
        IsObsolete(engine, segment, AddressOf(tid))) {
      uniqueness = Uniqueness::kNone;
      continue;
    }
    if (outcome.conflict != RowState::kUndecided || uniqueness == Uniqueness::kPartial) {
      break;
    }
    AwaitEnd(TxWord(outcome.holder), Patience::kWait);
    CHECK_FOR_INTERRUPTS();
  }
  bool unique = outcome.conflict == RowState::kNoMatter;
  // Also before the error: a serialization failure says that it is worth trying again.
  if (!unique || (outcome.inserted && !HasSameKeys(table, tid))) {
    AskReadersOfLeaf(index, outcome.leaf);
  }
  if (!unique && uniqueness != Uniqueness::kPartial) {
    RaiseDuplicate(table, index, key, false);
  }
  pfree(key);
  // True for non-unique indexes means nothing; for the others: certainly unique.
  return unique;
}

}  // namespace pgquorum::fusion::server
