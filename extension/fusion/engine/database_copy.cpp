#include <array>
#include <cstring>

#include "cachefusion/index/index_page.h"
#include "cachefusion/table/segment_space.h"
#include "cachefusion/table/stamping.h"

#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/segments.h"

#include "extension/fusion/engine/database_copy.h"

extern "C" {
#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "utils/builtins.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

NameData g_template_name;

// Tables and indexes both keep their length in block 0.
Result<uint32_t> LengthOf(Storage& storage, uint64_t segment) {
  {
    Result<PageGuard> first = storage.pages().Fetch({segment, 0}, LatchMode::kShared);
    if (!first.ok()) {
      return first.status();
    }
    if (first.value().header().kind != PageKind::kSegmentHeader) {
      return MetaOf(first.value().page()).blocks;
    }
  }
  return SegmentSpace(storage, segment).Blocks();
}

// Through the redo, so that recovery and a running backup need no special case.
Status CopyPage(Engine& engine, PageId from, PageId to, ScanFrames& frames) {
  Cache& cache = engine.storage.pages();
  constexpr std::size_t kContent = offsetof(PageHeader, lower);
  alignas(PageHeader) std::array<char, kPageBytes> page;
  {
    Result<PageGuard> source = cache.Fetch(from, LatchMode::kShared, &frames);
    if (!source.ok() || !source.value().formatted()) {
      return source.status();
    }
    std::memcpy(page.data(), source.value().page(), kPageBytes);
  }
  Result<PageGuard> target = cache.Fetch(to, LatchMode::kExclusive);
  if (!target.ok()) {
    return target.status();
  }
  Mutation mutation(cache, 0);
  PageChange& change = mutation.Change(target.value());
  change.Format(HeaderOf(page.data()).kind);
  change.SetFlags(HeaderOf(page.data()).flags);
  change.Write(kContent, {page.data() + kContent, kPageBytes - kContent});
  const Status copied = mutation.Commit().status();
  // A freeze that has begun does not know the new segment.
  return copied.ok() ? StampPage(cache, target.value(), engine.visibility) : copied;
}

// Transaction words and commit numbers in the pages hold for the whole storage.
void CopySegment(Engine& engine, uint64_t from, uint64_t to) {
  const uint32_t blocks = pg::Boundary([&] { return LengthOf(engine.storage, from); });
  ReserveSegmentOfNewDatabase(to);
  ScanFrames frames = {};
  for (uint32_t block = 0; block < blocks; ++block) {
    CHECK_FOR_INTERRUPTS();
    pg::Boundary([&] { return CopyPage(engine, {from, block}, {to, block}, frames); });
  }
}

// The template's catalogs cannot be read from here, so the marker decides.
void RefuseWithoutStorage() {
  if (HasHadStorage()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("cannot copy database \"%s\" while pgquorum.fusion_storage is not set",
                           NameStr(g_template_name)),
                    errdetail("The copy would lack the rows of any fusion tables."),
                    errhint("Use TEMPLATE template0, or set the parameter again. If no fusion "
                            "tables remain, remove the file %s from the data directory.",
                            kMarker)));
  }
}

}  // namespace

void NoteTemplate(const CreatedbStmt* statement) {
  namestrcpy(&g_template_name, "template1");
  ListCell* cell;
  foreach (cell, statement->options) {
    auto* option = lfirst_node(DefElem, cell);
    if (strcmp(option->defname, "template") == 0 && option->arg != nullptr) {
      namestrcpy(&g_template_name, defGetString(option));
    }
  }
}

void CopyTemplate(Oid database) {
  const Oid source = get_database_oid(NameStr(g_template_name), false);
  if (source == Template0DbOid && UseIfOpen() == nullptr) {
    return;
  }
  if (Memory() == nullptr) {
    RefuseWithoutStorage();
    return;
  }
  const OpenState state = Memory()->state.load(std::memory_order_acquire);
  if (state == OpenState::kFailed || state == OpenState::kBroken) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("cannot copy database \"%s\" while the fusion storage is not open",
                           NameStr(g_template_name)),
                    errdetail("The copy would lack the rows of any fusion tables."),
                    errhint("Use TEMPLATE template0, or fix the problem that system.fusion_storage "
                            "shows.")));
  }
  Engine& engine = Use();
  List* numbers = SegmentNumbersOf(source);
  // PostgreSQL keeps the sessions of this server alone out of the template.
  if (numbers != NIL && IsInstance() && Member().service.clock_everywhere.load() != UINT64_MAX) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot copy database \"%s\" while other instances can change its "
                           "fusion tables",
                           NameStr(g_template_name)),
                    errhint("Use pg_dump.")));
  }
  ListCell* cell;
  foreach (cell, numbers) {
    CopySegment(engine, SegmentOf(source, lfirst_oid(cell)), SegmentOf(database, lfirst_oid(cell)));
  }
}

}  // namespace pgquorum::fusion::server
