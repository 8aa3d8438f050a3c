// Walks through a GiST: reading, vacuum and the check.
#include "cachefusion/index/gist_tree.h"

#include <cstring>
#include <utility>

#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {

std::optional<GistLink> SplitOff(const char* page, GistLink link) {
  if (link.block == kGistRoot || GenerationOf(page) == link.generation) {
    return std::nullopt;
  }
  return GistLink{SpecialOf(page).right, link.generation};
}

Result<const char*> GistTree::Read(uint32_t block) {
  const Result<PageGuard> guard = Fetch(block, LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  return static_cast<const char*>(std::memcpy(copy_.data(), guard.value().page(), kPageBytes));
}

Status GistTree::Walk(GistLink from,
                      const std::function<Result<bool>(const char*, uint32_t)>& leaf) {
  std::vector<std::pair<GistLink, uint32_t>> pending = {{from, 0}};
  while (!pending.empty()) {
    const auto [link, parent] = pending.back();
    const Result<const char*> read = Read(link.block);
    if (!read.ok()) {
      return read.status();
    }
    const char* page = read.value();
    const bool inner = SpecialOf(page).level > 0;
    const Result<bool> done = inner ? Result<bool>(true) : leaf(page, parent);
    if (!done.ok()) {
      return done.status();
    }
    if (!done.value()) {
      continue;
    }
    pending.pop_back();
    if (const std::optional<GistLink> rest = SplitOff(page, link)) {
      pending.emplace_back(*rest, parent);
    }
    for (unsigned i = 1; inner && i <= EntryCount(page); ++i) {
      pending.emplace_back(DownlinkOn(page, i), link.block);
    }
  }
  return Status::Ok();
}

Status GistTree::Visit(GistLink from, const EntryVisitor& visit) {
  return Walk(from, [&](const char* page, uint32_t) -> Result<bool> {
    for (unsigned i = 1; i <= EntryCount(page); ++i) {
      if (Status visited = visit(EntryOn(page, i)); !visited.ok()) {
        return visited;
      }
    }
    return true;
  });
}

Result<IndexVacuum> GistTree::RemoveRows(const DeadRows& dead) {
  IndexVacuum counts;
  const Status walked = Walk({}, [&](const char* copy, uint32_t parent) {
    return VacuumLeaf(copy, parent, dead, counts);
  });
  return walked.ok() ? Result<IndexVacuum>(counts) : walked;
}

Result<bool> GistTree::VacuumLeaf(const char* copy, uint32_t parent, const DeadRows& dead,
                                  IndexVacuum& counts) {
  std::vector<RowAddress> rows;
  for (unsigned i = 1; i <= EntryCount(copy); ++i) {
    rows.push_back(EntryOn(copy, i).at);
  }
  std::vector<bool> is_dead(rows.size());
  if (Status asked = dead(rows, is_dead); !asked.ok()) {
    return asked;
  }
  std::vector<unsigned> numbers;
  for (unsigned i = 0; i < rows.size(); ++i) {
    if (is_dead[i]) {
      numbers.push_back(i + 1);
    }
  }
  const uint32_t block = HeaderOf(copy).block;
  Status status;
  if (!numbers.empty()) {
    Result<PageGuard> guard = Fetch(block, LatchMode::kExclusive);
    if (!guard.ok()) {
      return guard.status();
    }
    // New entries go to the end, so only a split changes the numbers.
    if (GenerationOf(guard.value().page()) != GenerationOf(copy)) {
      return false;
    }
    Mutation mutation(storage_.pages(), 0);
    RemoveIndexEntries(mutation.Change(guard.value()), numbers);
    status = mutation.Commit().status();
  }
  counts.pages += 1;
  counts.removed += numbers.size();
  counts.remaining += rows.size() - numbers.size();
  if (status.ok() && numbers.size() == rows.size() && block != kGistRoot) {
    status = DeleteLeaf(block, parent, counts);
  }
  return status.ok() ? Result<bool>(true) : status;
}

// A parent keeps its last child. A leaf whose downlink has moved waits for the next vacuum.
Status GistTree::DeleteLeaf(uint32_t block, uint32_t parent, IndexVacuum& counts) {
  Result<PageGuard> above = Fetch(parent, LatchMode::kExclusive);
  if (!above.ok()) {
    return above.status();
  }
  const unsigned downlink = EntryOfChild(above.value().page(), block);
  if (downlink == 0 || EntryCount(above.value().page()) == 1) {
    return Status::Ok();
  }
  Result<PageGuard> leaf = Fetch(block, LatchMode::kExclusive);
  if (!leaf.ok() || EntryCount(leaf.value().page()) > 0) {
    return leaf.status();
  }
  Result<PageGuard> meta = FetchMeta(LatchMode::kExclusive);
  if (!meta.ok()) {
    return meta.status();
  }
  IndexMeta changed = MetaOf(meta.value().page());
  Result<PageGuard> last =
      changed.free_last == 0 ? PageGuard() : Fetch(changed.free_last, LatchMode::kExclusive);
  if (!last.ok()) {
    return last.status();
  }
  Mutation mutation(storage_.pages(), 0);
  RemoveIndexEntries(mutation.Change(above.value()), {&downlink, 1});
  IndexSpecial special = SpecialOf(leaf.value().page());
  special.stamp = storage_.shared().scn.load();
  IndexPageDraft().WriteTo(mutation.Change(leaf.value()), special, kIndexDeleted);
  if (last.value().held()) {
    special = SpecialOf(last.value().page());
    special.next_free = block;
    SetIndexSpecial(mutation.Change(last.value()), special);
  } else {
    changed.free_first = block;
  }
  changed.free_last = block;
  SetIndexMeta(mutation.Change(meta.value()), changed);
  counts.deleted_pages += 1;
  return mutation.Commit().status();
}

Result<const char*> GistTree::ReadOnce(uint32_t block, std::vector<bool>& seen) {
  if (block >= seen.size() || seen[block]) {
    return Damage(block, "beyond the end, or reached twice");
  }
  seen[block] = true;
  Result<const char*> page = Read(block);
  const std::string fault(page.ok() ? FindEntryFault(page.value()) : "");
  return fault.empty() ? page : Damage(block, fault);
}

Status GistTree::CheckPages(const EntryVisitor& visit, IndexReport& report) {
  Result<PageGuard> guard = FetchMeta(LatchMode::kShared);
  if (!guard.ok()) {
    return guard.status();
  }
  const IndexMeta meta = MetaOf(guard.value().page());
  guard.value().Release();
  report.level = meta.level;
  std::vector<bool> seen(meta.blocks);
  std::vector<std::pair<GistLink, uint32_t>> pending = {{GistLink(), meta.level}};
  for (; !pending.empty(); ++report.pages) {
    const auto [link, level] = pending.back();
    pending.pop_back();
    const Result<const char*> read = ReadOnce(link.block, seen);
    if (!read.ok()) {
      return read.status();
    }
    const char* page = read.value();
    if (SpecialOf(page).level != level || SplitOff(page, link) || HeaderOf(page).flags != 0) {
      return Damage(link.block, "not the page that its downlink describes");
    }
    report.entries += level == 0 ? EntryCount(page) : 0;
    for (unsigned i = 1; i <= EntryCount(page); ++i) {
      if (level > 0) {
        pending.emplace_back(DownlinkOn(page, i), level - 1);
      } else if (Status visited = visit(EntryOn(page, i)); !visited.ok()) {
        return visited;
      }
    }
  }
  for (uint32_t block = meta.free_first; block != 0; ++report.deleted) {
    const Result<const char*> read = ReadOnce(block, seen);
    if (!read.ok() || !HasFlag(read.value(), kIndexDeleted)) {
      return read.ok() ? Damage(block, "in the list of deleted pages, and not deleted")
                       : read.status();
    }
    block = SpecialOf(read.value()).next_free;
  }
  return 1 + report.pages + report.deleted == meta.blocks
             ? Status::Ok()
             : Damage(0, "some pages are neither in the tree nor deleted");
}

Result<IndexReport> GistTree::Check(const EntryVisitor& visit) {
  IndexReport report;
  if (Status checked = CheckPages(visit, report); !checked.ok()) {
    if (checked.sqlstate() != kErrDamaged) {
      return checked;
    }
    report.faults.emplace_back(checked.message());
  }
  return report;
}

}  // namespace pgquorum::fusion
