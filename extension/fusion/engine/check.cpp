#include "extension/fusion/engine/check.h"

#include <algorithm>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "cachefusion/index/index_check.h"
#include "cachefusion/table/table_check.h"

#include "extension/fusion/index/index_store.h"
#include "extension/fusion/engine/segments.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/table/table_am.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
}

#include "extension/fusion/engine/owned.h"
#include "pgcommon/as_owner.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_storage.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::size_t kMostProblems = 100;  // of one index

// An index's entries, by row.
struct Entries {
  void Sort() {
    std::sort(found.begin(), found.end(),
              [](const auto& a, const auto& b) { return CompareRows(a.first, b.first) < 0; });
  }
  const std::string* Find(RowAddress at) const {
    auto place = std::lower_bound(found.begin(), found.end(), at, [](const auto& a, RowAddress b) {
      return CompareRows(a.first, b) < 0;
    });
    return place != found.end() && place->first == at ? &place->second : nullptr;
  }

  IndexStore* store = nullptr;
  OpenIndex* btree = nullptr;  // if there is no store
  MemoryContext scratch = nullptr;
  std::vector<std::pair<RowAddress, std::string>> found;
  std::vector<std::string> faults;
};

struct IndexCheck {
  Engine* engine;
  Relation table;
  Relation index;
  Entries* entries;
  const Problems* problems;
  std::size_t told;
};

void Tell(IndexCheck& check, const char* problem) {
  if (check.told++ < kMostProblems) {
    check.problems->tell(check.problems->argument, RelationGetRelationName(check.index), problem);
  }
}

void TellRow(IndexCheck& check, const char* what, RowAddress at) {
  Tell(check, psprintf("%s (%u,%u)", what, SegmentSpace::ShownOf(at.block()), at.slot));
}

void ReadEntries(IndexCheck& check) {
  uint64_t segment = SegmentOf(check.index);
  pg::Boundary([&]() -> Status {
    Entries& entries = *check.entries;
    std::unordered_set<uint64_t> rows;  // GIN has many entries for each
    auto visit = [&](const IndexEntry& e) {
      if (entries.store == nullptr) {
        entries.found.emplace_back(e.at, std::string(e.key));
      } else if (rows.insert(PackRow(e.at)).second) {
        entries.found.emplace_back(e.at, std::string());
      }
      return Status::Ok();
    };
    Result<IndexReport> report =
        entries.store != nullptr
            ? entries.store->Check(visit)
            : CheckIndex(check.engine->storage, segment, entries.btree->order, visit);
    if (!report.ok()) {
      return report.status();
    }
    entries.faults = std::move(report.value().faults);
    entries.Sort();
    return Status::Ok();
  });
}

// A row that some snapshot may see must have its entry.
void CheckRow(Relation index, ItemPointer tid, Datum* values, bool* nulls, bool, void* argument) {
  auto& check = *static_cast<IndexCheck*>(argument);
  RowAddress at = AddressOf(tid);
  const std::string* key = check.entries->Find(at);
  if (IndexStore* store = check.entries->store) {
    bool covered = false;
    WithScratch(check.entries->scratch, [&] {
      covered = store->Covers({values, nulls, tid}, key != nullptr);
    });
    if (!covered) {
      TellRow(check, "no entry for row", at);
    }
    return;
  }
  if (key == nullptr) {
    TellRow(check, "no entry for row", at);
    return;
  }
  IndexTuple formed = FormKey(index, values, nulls);
  bool equal = pg::Boundary([&]() -> Result<bool> {
    ServerKeyOrder& order = check.entries->btree->order;
    int compared = order.Compare(KeyOf(formed), *key);
    return order.failed() ? Result<bool>(order.TakeError()) : Result<bool>(compared == 0);
  });
  pfree(formed);
  if (!equal) {
    TellRow(check, "another key than that of row", at);
  }
}

// An entry must name the root of a HOT chain, dead or alive: vacuum removes entries first.
void CheckEntries(IndexCheck& check) {
  uint64_t segment = SegmentOf(check.table);
  for (const auto& entry : check.entries->found) {
    CHECK_FOR_INTERRUPTS();
    bool there = pg::Boundary([&]() -> Result<bool> {
      Result<PageGuard> guard =
          check.engine->storage.pages().Fetch({segment, entry.first.block()}, LatchMode::kShared);
      if (!guard.ok()) {
        return guard.status();
      }
      return guard.value().header().kind == PageKind::kTable &&
             IsRoot(guard.value().page(), entry.first.slot);
    });
    if (!there) {
      TellRow(check, "an entry for a row that is not there", entry.first);
    }
  }
}

// `whole`: all pages of the table can be read, so its rows are compared as well.
void CheckOneIndex(Relation table, Relation index, bool whole, const Problems& problems) {
  Engine& engine = Use();
  Announce(engine);
  MemoryContext context =
      AllocSetContextCreate(CurrentMemoryContext, "fusion index check", ALLOCSET_DEFAULT_SIZES);
  IndexCheck check = {&engine, table, index, nullptr, &problems, 0};
  check.entries = NewIn<Entries>(context);
  MemoryContext before = MemoryContextSwitchTo(context);
  check.entries->store = OpenStore(index);
  check.entries->scratch = NewIndexContext();
  MemoryContextSwitchTo(before);
  if (check.entries->store == nullptr) {
    FindComparisons(index);
    check.entries->btree = NewIn<OpenIndex>(context, engine, index);
  }
  ReadEntries(check);
  for (const std::string& fault : check.entries->faults) {
    Tell(check, fault.c_str());
  }
  // What CREATE INDEX CONCURRENTLY leaves when it fails may lack rows, and nobody searches in it.
  // A store is searched for each row, which needs a sound tree.
  if (whole && index->rd_index->indisvalid &&
      (check.entries->store == nullptr || check.entries->faults.empty())) {
    IndexInfo* info = BuildIndexInfo(index);
    table_index_build_scan(table, index, info, false, false, CheckRow, &check, nullptr);
  }
  if (whole) {
    CheckEntries(check);
  }
  MemoryContextDelete(context);
}

// This runs the functions of their expressions and predicates.
void CheckIndexesOf(Relation table, bool whole, const Problems& problems) {
  ListCell* cell;
  foreach (cell, RelationGetIndexList(table)) {
    Relation index = index_open(lfirst_oid(cell), AccessShareLock);
    if (IsFusionIndex(index) && index->rd_index->indisready) {
      CheckOneIndex(table, index, whole, problems);
    }
    index_close(index, AccessShareLock);
  }
}

// Pages of the table itself, and the chains of its large values. False when a page is damaged.
bool CheckPages(Relation table, const Problems& problems) {
  Engine& engine = Use();
  Announce(engine);
  MemoryContext context =
      AllocSetContextCreate(CurrentMemoryContext, "fusion table check", ALLOCSET_DEFAULT_SIZES);
  uint64_t segment = SegmentOf(table);
  auto* check = NewIn<TableCheck>(context, engine.storage, segment);
  for (bool more = true; more;) {
    CHECK_FOR_INTERRUPTS();
    more =
        pg::Boundary([&] { return check->Step(engine.visibility, engine.transactions.Horizon()); });
  }
  for (const std::string& fault : check->faults()) {
    problems.tell(problems.argument, RelationGetRelationName(table), fault.c_str());
  }
  bool whole = !check->damaged();
  MemoryContextDelete(context);
  return whole;
}

List* FusionTables() {
  Oid method = get_table_am_oid("fusion", false);
  List* tables = NIL;
  Relation catalog = table_open(RelationRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    auto* form = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
    if (form->relam == method) {
      tables = lappend_oid(tables, form->oid);
    }
  }
  systable_endscan(scan);
  table_close(catalog, AccessShareLock);
  return tables;
}

}  // namespace

void CheckTables(const Problems& problems) {
  OwnCatalogs();
  ListCell* cell;
  foreach (cell, FusionTables()) {
    Relation table = try_table_open(lfirst_oid(cell), ShareLock);
    if (table == nullptr) {
      continue;
    }
    FenceLockedTables();
    bool whole = CheckPages(table, problems);
    pg::RunAsOwner(table->rd_rel->relowner, [&] { CheckIndexesOf(table, whole, problems); });
    table_close(table, ShareLock);
  }
}

void CheckSegments(const Problems& problems, bool remove) {
  Engine& engine = Use();
  LockSegments(ExclusiveLock);
  for (uint64_t segment : AllSegments(engine)) {
    auto number = static_cast<Oid>(segment);
    if (segment >> 32 != MyDatabaseId ||
        OidIsValid(compat::RelationOfFile(MyDatabaseTableSpace, number))) {
      continue;
    }
    if (remove) {
      pg::Boundary([&] { return engine.storage.RemoveSegment(segment); });
    }
    problems.tell(problems.argument, nullptr,
                  psprintf(remove ? "segment %u belonged to no relation and was removed"
                                  : "segment %u belongs to no relation",
                           number));
  }
}

}  // namespace pgquorum::fusion::server
