#include "bgworkers/replication/apply/contested_rows.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/adjusted_rows.h"
#include "bgworkers/replication/apply/composed_rows.h"
#include "bgworkers/replication/apply/displaced_rows.h"
#include "bgworkers/replication/apply/referential_actions.h"
#include "bgworkers/replication/apply/restricted_references.h"
#include "bgworkers/replication/apply/row_memory.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// A reference of a listed row. It is resolved when the values of all of them are known.
struct OpenReference {
  std::size_t row;
  IndexValue* value;
  IndexValue* default_value;
  OnMissing action;
  bool cleared;
  bool deleted_with_parent;
  int64_t restriction = 0;  // RowReference::shared_hash, if it is restricted
};

// Outlives errors.
struct ContestReader {
  RowContest contest;
  uint16_t own_site = 0;
  MemoryContext memory = nullptr;  // of `held` and `references`
  // The values of the listed rows, sorted. A value's number is its first place here.
  List* held = NIL;
  std::vector<OpenReference> references;
  std::map<std::pair<Oid, std::string>, std::size_t> rows_by_key;
  // Values that only a shown row has, by that row and the index.
  std::map<std::pair<std::size_t, Oid>, std::size_t> other_values;
};

ContestReader& Reader() {
  static auto* const reader = new ContestReader;
  return *reader;
}

// Returns its number; a row that is known stays as it is. `key` is null for a row without one.
std::size_t AddRow(const ContestedRow& row, const bytea* key, const Stamp& stamp, bool shown) {
  ContestReader& reader = Reader();
  const char* name = key == nullptr ? "" : get_rel_name(row.table);
  return pg::Boundary([&]() -> Result<std::size_t> {
    std::string bytes = key == nullptr ? "" : std::string(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key));
    auto [known, added] =
        reader.rows_by_key.try_emplace({row.table, bytes}, reader.contest.rows.size());
    if (added) {
      reader.contest.rows.push_back(row);
      reader.contest.contenders.push_back({stamp, std::move(bytes), name, {}, {}, shown});
    }
    return known->second;
  });
}

std::size_t AddHolder(const ValueHolder& holder) {
  const Key key = KeyOf(holder.leaf);
  if (key.count == 0 || FindRules(holder.leaf) == nullptr) {
    return AddRow({}, nullptr, Stamp(), true);
  }
  slot_getallattrs(holder.row);
  bytea* bytes = KeyBytes(holder.leaf, key, holder.row->tts_values);
  const Stamp stamp = StampOfShownRow(Reader().own_site, holder.leaf, bytes, holder.row);
  return AddRow({RulesOf(holder.leaf).root, WriterOf(holder.row)}, bytes, stamp, true);
}

void AddValue(std::size_t row, std::size_t value) {
  pg::Boundary([&] {
    std::vector<std::size_t>& values = Reader().contest.contenders[row].values;
    if (std::ranges::find(values, value) == values.end()) {
      values.push_back(value);
    }
  });
}

// Numbers the values of the listed rows, and adds the shown rows that have them.
void AddRivals() {
  List* held = Reader().held;
  SortHeldValues(held);
  for (int next = 0; next < list_length(held);) {
    InRowMemory([&] {
      const auto number = static_cast<std::size_t>(next);
      const IndexValue& value = *HeldValueAt(held, next).value;
      do {
        AddValue(HeldValueAt(held, next++).row, number);
      } while (next < list_length(held) &&
               CompareIndexValues(*HeldValueAt(held, next).value, value) == 0);
      const ValueHolder holder = FindValueHolder(value);
      if (holder.row != nullptr) {
        AddValue(AddHolder(holder), number);
      }
      holder.Close();
    });
  }
}

// Adds the shown row that has it.
std::size_t NumberOfValue(const IndexValue* value) {
  ContestReader& reader = Reader();
  ListCell* cell = nullptr;
  foreach (cell, value != nullptr ? ValueInLeaves(*value) : NIL) {
    const auto& wanted = *static_cast<IndexValue*>(lfirst(cell));
    if (const HeldRange held = FindHeldValue(reader.held, wanted); held.first < held.end) {
      return static_cast<std::size_t>(held.first);
    }
    const ValueHolder holder = FindValueHolder(wanted);
    const std::size_t row = holder.row != nullptr ? AddHolder(holder) : 0;
    holder.Close();
    if (holder.row != nullptr) {
      const std::size_t number = pg::Boundary([&]() -> Result<std::size_t> {
        const std::size_t next =
            static_cast<std::size_t>(list_length(reader.held)) + reader.other_values.size();
        return reader.other_values.try_emplace({row, wanted.index}, next).first->second;
      });
      AddValue(row, number);
      return number;
    }
  }
  return kNoValue;
}

void AddDependency(const OpenReference& reference) {
  RowContest& contest = Reader().contest;
  RowDependency dependency{NumberOfValue(reference.value), reference.action,
                           NumberOfValue(reference.default_value), reference.cleared};
  const bool shown = contest.contenders[reference.row].shown;
  if (dependency.value == kNoValue && shown && !reference.cleared) {
    return;  // the foreign key is NOT VALID
  }
  if (reference.restriction != 0 && HeedsRestriction(dependency)) {
    ContestedRow& row = contest.rows[reference.row];
    RestrictReference(row.table, KeyOfContender(contest.contenders[reference.row]),
                      reference.restriction);
    dependency.action = OnMissing::kDisplace;
    row.wrongly_cleared = shown;
  }
  if (dependency.value == kNoValue && !shown && reference.deleted_with_parent) {
    contest.rows[reference.row].deleted_with_parent = true;
  }
  pg::Boundary([&] { contest.contenders[reference.row].dependencies.push_back(dependency); });
}

// Returns whether one of them is cleared.
bool KeepReferences(List* references, std::size_t row, bool in_table, Execution& run) {
  ContestReader& reader = Reader();
  MemoryContext caller = MemoryContextSwitchTo(reader.memory);
  bool any_cleared = false;
  ListCell* cell = nullptr;
  foreach (cell, references) {
    const auto& reference = *static_cast<RowReference*>(lfirst(cell));
    const OpenReference open{
        row,
        CopyIndexValue(*reference.value),
        reference.default_value != nullptr ? CopyIndexValue(*reference.default_value) : nullptr,
        reference.action,
        in_table && IsCleared(reference, run.remote, run.local),
        reference.deleted_with_parent,
        reference.restricted ? reference.shared_hash : 0};
    any_cleared = any_cleared || open.cleared;
    pg::Boundary([&] { reader.references.push_back(open); });
  }
  MemoryContextSwitchTo(caller);
  return any_cleared;
}

void AddListedRow(Oid table, bytea* key, bool displaced) {
  ContestReader& reader = Reader();
  Relation leaf = OpenLeaf(table_open(table, AccessShareLock), key, AccessShareLock);
  if (leaf == nullptr) {
    reader.contest.skipped = true;
    return;
  }
  Execution run = BeginExecutionWithoutTriggers(leaf);
  const ComposedRow composed = ComposeRow(reader.own_site, leaf, key, run);
  List* values = composed.live ? UniqueValuesOf(run, run.remote) : NIL;
  List* references = composed.live ? ReferencesOf(run, run.remote) : NIL;
  const TransactionId writer = composed.in_table ? WriterOf(run.local) : InvalidTransactionId;
  const Stamp stamp = RankOf(composed.stamp);
  const bool shown = composed.in_table || !composed.live;
  const std::size_t row = AddRow({table, writer, !composed.live}, key, stamp, shown);
  reader.held = AddHeldValues(reader.held, values, row, reader.memory);
  const bool cleared = KeepReferences(references, row, composed.in_table, run);
  const bool stamped = RulesOf(leaf).keeps_state ||
                       RankOf(StampHere(StampOf(writer), reader.own_site, Stamp())) == stamp;
  reader.contest.contenders[row].stale = shown && (displaced || !cleared || !stamped);
  EndExecution(run);
  table_close(leaf, NoLock);
}

void AddListedRows(uint64_t offset) {
  SPI_execute(psprintf("SELECT relation, key, bool_or(displaced) FROM ("
                       "SELECT relation, key, true AS displaced"
                       " FROM pgquorum_internal.displaced_row %s) r"
                       " JOIN pgquorum_internal.replicated_table USING (relation)"
                       " GROUP BY 1, 2 ORDER BY 1, 2 OFFSET " UINT64_FORMAT,
                       CanAdjustRows() ? "WHERE texts IS NULL UNION ALL SELECT relation, key, false"
                                         " FROM pgquorum_internal.adjusted_row"
                                       : "",
                       offset),
              true, kMaxContested);
  const SPITupleTable* listed = SPI_tuptable;
  Reader().contest.has_more = listed->numvals == kMaxContested;
  for (uint64_t i = 0; i < listed->numvals; ++i) {
    auto field = [&](int column) {
      bool is_null = false;
      return SPI_getbinval(listed->vals[i], listed->tupdesc, column, &is_null);
    };
    InRowMemory([&] {
      const bool read = TryReadingRow([&] {
        AddListedRow(DatumGetObjectId(field(1)), DatumGetByteaP(field(2)), DatumGetBool(field(3)));
      });
      Reader().contest.skipped = Reader().contest.skipped || !read;
    });
  }
}

void AddParentsOfShownRow(std::size_t row) {
  const RowContest& contest = Reader().contest;
  Relation table = table_open(contest.rows[row].table, AccessShareLock);
  Relation leaf = nullptr;
  TupleTableSlot* slot = nullptr;
  if (FindRow(table, KeyOfContender(contest.contenders[row]), GetActiveSnapshot(), &leaf, &slot)) {
    Execution run = BeginExecutionWithoutTriggers(leaf);
    List* references = ReferencesOf(run, slot);
    EndExecution(run);
    ListCell* cell = nullptr;
    foreach (cell, references) {
      const auto& reference = *static_cast<RowReference*>(lfirst(cell));
      if (reference.action != OnMissing::kSetNull) {
        AddDependency(
            {row, reference.value, reference.default_value, reference.action, false, false});
      }
    }
    ValueHolder{leaf, slot}.Close();
  }
  table_close(table, NoLock);
}

}  // namespace

void GiveWayToMigrations() {
  set_config_option("lock_timeout", psprintf("%d", DeadlockTimeout / 2 + 1), PGC_USERSET,
                    PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

const RowContest& ReadContest(uint16_t own_site, uint64_t offset) {
  ContestReader& reader = Reader();
  const RowContest& contest = reader.contest;
  pg::Boundary([&] { reader = ContestReader(); });
  reader.own_site = own_site;
  reader.memory = CurrentMemoryContext;
  GiveWayToMigrations();
  AddListedRows(offset);
  const std::size_t listed = contest.rows.size();
  AddRivals();
  for (const OpenReference& reference : reader.references) {
    InRowMemory([&] { AddDependency(reference); });
  }
  const std::size_t most = contest.rows.size() + kMaxContested;
  if (pg::Boundary([&]() -> Result<bool> { return IsChallenged(contest.contenders); })) {
    for (std::size_t row = listed; row < std::min(contest.rows.size(), most); ++row) {
      if (OidIsValid(contest.rows[row].table)) {
        InRowMemory([&] { AddParentsOfShownRow(row); });
      }
    }
  }
  return contest;
}

bytea* KeyOfContender(const Contender& contender) {
  return cstring_to_text_with_len(contender.key.data(), static_cast<int>(contender.key.size()));
}

}  // namespace pgquorum::replication::server
