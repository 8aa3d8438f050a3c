// An insertion into a GiST. It finds its path on copies of the pages, then latches the path from
// the highest page that changes. If that page has kept its generation, its downlink still covers
// the key, because only a split narrows one.
#include <algorithm>
#include <list>
#include <utility>

#include "cachefusion/index/gist_tree.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// A leaf holds at least one entry, and a page above it two.
constexpr std::size_t kMaxLeafKeyBytes = kIndexCapacity - 16;
constexpr std::size_t kMaxInnerKeyBytes = kIndexCapacity / 2 - 24;

Status CheckKeySize(std::string_view key, bool leaf) {
  const std::size_t limit = leaf ? kMaxLeafKeyBytes : kMaxInnerKeyBytes;
  if (key.size() <= limit) {
    return Status::Ok();
  }
  return Status::Error("54000", "index row is too big for a fusion index")
      .WithDetail("It has " + std::to_string(key.size()) + " bytes, the maximum is " +
                  std::to_string(limit) + ".");
}

Status TooHigh() {
  return Status::Error("54000", "fusion index has reached its largest height")
      .WithHint("Use shorter keys, such as a smaller siglen.");
}

}  // namespace

class GistInsertion {
 public:
  GistInsertion(GistTree& tree, GistOperators& operators, IndexRow row, unsigned fill_factor)
      : tree_(tree),
        operators_(operators),
        row_(row),
        leaf_bytes_(kIndexCapacity * fill_factor / 100) {}

  // False: the path has been split or deleted meanwhile, and nothing was changed.
  Result<bool> Run() {
    if (Result<bool> found = FindPath(); !found.ok() || !found.value()) {
      return found;
    }
    std::size_t top = 0;
    while (top < path_.size() && path_[top].choice.entry != 0 &&
           path_[top].choice.widened.empty()) {
      ++top;
    }
    if (top == path_.size()) {
      return true;  // a summary covers the key
    }
    for (;; --top) {
      if (Result<bool> latched = LatchFrom(top); !latched.ok() || !latched.value()) {
        return latched;
      }
      const Result<bool> planned = Plan(top);
      if (!planned.ok() || planned.value()) {
        const Status status = planned.ok() ? Write() : planned.status();
        return status.ok() ? Result<bool>(true) : status;
      }
      Release();
    }
  }

 private:
  using Entries = std::vector<std::string>;
  struct Step {
    GistLink link;
    std::optional<uint64_t> chosen_at;  // the page's version
    GistOperators::Choice choice;
    PageGuard guard;
    std::string patch;  // an entry to append, or to write over the chosen one
  };
  struct Part {
    Entries entries;
    std::string key;
  };
  struct Rewrite {
    PageGuard* guard;
    IndexSpecial special;
    Entries entries;
  };

  static bool IsCurrent(const char* page, GistLink link) {
    return GenerationOf(page) == link.generation && !HasFlag(page, kIndexDeleted);
  }

  Status Choose(Step& step, const char* page) {
    const bool leaf = SpecialOf(page).level == 0;
    if (step.chosen_at == HeaderOf(page).psn || (leaf && !operators_.Summarizes())) {
      return Status::Ok();
    }
    Result<GistOperators::Choice> choice = operators_.Choose(page, row_.key);
    if (!choice.ok()) {
      return choice.status();
    }
    step.choice = std::move(choice).value();
    step.chosen_at = HeaderOf(page).psn;
    return CheckKeySize(step.choice.widened, leaf);
  }

  Result<bool> FindPath() {
    Result<const char*> page = tree_.Read(kGistRoot);
    if (!page.ok()) {
      return page.status();
    }
    path_.resize(SpecialOf(page.value()).level + 1);
    path_[0].link.generation = GenerationOf(page.value());
    for (std::size_t depth = 0;;) {
      if (Status followed = Follow(depth, page.value()); !followed.ok()) {
        return followed;
      }
      if (++depth + (operators_.Summarizes() ? 0 : 1) >= path_.size()) {
        return true;
      }
      page = tree_.Read(path_[depth].link.block);
      if (!page.ok() || !IsCurrent(page.value(), path_[depth].link)) {
        return page.ok() ? Result<bool>(false) : page.status();
      }
    }
  }

  // Chooses an entry of the page, which leads to the next step.
  Status Follow(std::size_t depth, const char* page) {
    Step& step = path_[depth];
    if (SpecialOf(page).level + depth + 1 != path_.size()) {
      return tree_.Damage(step.link.block, "on an unexpected level");
    }
    Status chosen = Choose(step, page);
    if (chosen.ok() && depth + 1 < path_.size()) {
      Step& next = path_[depth + 1];
      const GistLink link = DownlinkOn(page, step.choice.entry);
      if (link.block != next.link.block) {
        next.chosen_at.reset();
      }
      next.link = link;
    }
    return chosen;
  }

  Result<bool> LatchFrom(std::size_t top) {
    for (std::size_t depth = top; depth < path_.size(); ++depth) {
      Step& step = path_[depth];
      Result<PageGuard> guard = tree_.Fetch(step.link.block, LatchMode::kExclusive);
      if (!guard.ok() || !IsCurrent(guard.value().page(), step.link)) {
        return guard.ok() ? Result<bool>(false) : guard.status();
      }
      step.guard = std::move(guard).value();
      if (Status followed = Follow(depth, step.guard.page()); !followed.ok()) {
        return followed;
      }
    }
    return true;
  }

  void Release() {
    rewrites_.clear();
    fresh_.clear();
    meta_guard_ = {};
    for (Step& step : path_) {
      step.guard = {};
      step.patch.clear();
    }
  }

  // False: the page at `top` must be split, which needs its parent.
  Result<bool> Plan(std::size_t top) {
    Entries incoming;  // in place of the chosen entry
    for (std::size_t depth = path_.size(); depth-- > top;) {
      Step& step = path_[depth];
      const char* page = step.guard.page();
      if (step.choice.entry == 0) {
        incoming.push_back(EncodeLongEntry(
            step.choice.widened.empty() ? row_.key : step.choice.widened, row_.at, {}));
      } else if (incoming.empty() && !step.choice.widened.empty()) {
        const IndexEntry old = EntryOn(page, step.choice.entry);
        incoming.push_back(EncodeLongEntry(step.choice.widened, old.at, old.payload));
      }
      if (incoming.size() == 1 && CanPatch(step, incoming[0].size())) {
        step.patch = std::move(incoming[0]);
        incoming.clear();
      }
      if (incoming.empty()) {
        continue;
      }
      Rewrite whole = {&step.guard, SpecialOf(page), Merge(step, std::exchange(incoming, {}))};
      Status status;
      if (HasRoom(whole.entries, whole.special.level)) {
        rewrites_.push_back(std::move(whole));
      } else if (depth == 0) {
        status = SplitRoot(std::move(whole));
      } else if (depth == top) {
        return false;
      } else {
        status = SplitPage(whole, incoming);
      }
      if (!status.ok()) {
        return status;
      }
    }
    const std::size_t pages = path_.size() - top + fresh_.size() + 1;
    return pages <= kMaxRedoPages ? Result<bool>(true) : TooHigh();
  }

  bool CanPatch(const Step& step, std::size_t bytes) const {
    const char* page = step.guard.page();
    return step.choice.entry == 0 ? bytes + (kIndexCapacity - leaf_bytes_) <= IndexRoom(page)
                                  : bytes == EntryBytesOn(page, step.choice.entry).size();
  }

  static Entries Merge(const Step& step, const Entries& incoming) {
    Entries entries;
    for (unsigned i = 1; i <= EntryCount(step.guard.page()); ++i) {
      entries.emplace_back(EntryBytesOn(step.guard.page(), i));
    }
    const unsigned chosen = step.choice.entry;
    const auto place = chosen == 0 ? entries.end() : entries.erase(entries.begin() + chosen - 1);
    entries.insert(place, incoming.begin(), incoming.end());
    return entries;
  }

  bool HasRoom(const Entries& entries, uint32_t level) const {
    std::size_t bytes = IndexEntryCost(0);
    for (const std::string& entry : entries) {
      bytes += IndexEntryCost(entry.size());
    }
    return bytes <= (level == 0 && entries.size() > 1 ? leaf_bytes_ : kIndexCapacity);
  }

  Status Partition(const Entries& entries, uint32_t level, std::vector<Part>& parts) {
    std::vector<std::string_view> keys;
    for (const std::string& entry : entries) {
      keys.push_back(ParseIndexEntry(entry).key);
    }
    const Result<GistOperators::Halves> halves = operators_.Split(keys, level == 0);
    if (!halves.ok()) {
      return halves.status();
    }
    const auto& [left, right] = halves.value();
    if (left.members.empty() || right.members.empty() ||
        left.members.size() + right.members.size() != keys.size()) {
      return Status::Error("XX000", "operator class failed to split a page of a fusion index");
    }
    for (const GistOperators::Half& half : halves.value()) {
      Part part = {{}, half.key};
      for (const std::size_t member : half.members) {
        part.entries.push_back(entries[member]);
      }
      const bool fits = HasRoom(part.entries, level);
      if (Status status =
              fits ? CheckKeySize(part.key, false) : Partition(part.entries, level, parts);
          !status.ok()) {
        return status;
      }
      if (fits) {
        parts.push_back(std::move(part));
      }
    }
    return Status::Ok();
  }

  Result<PageGuard*> Allocate() {
    if (fresh_.size() == kMaxRedoPages) {
      return TooHigh();
    }
    if (!meta_guard_.held()) {
      Result<PageGuard> guard = tree_.FetchMeta(LatchMode::kExclusive);
      if (!guard.ok()) {
        return guard.status();
      }
      meta_guard_ = std::move(guard).value();
      meta_ = MetaOf(meta_guard_.page());
    }
    Result<PageGuard> page = tree_.FetchUnused(meta_, tree_.transactions_);
    if (!page.ok()) {
      return page.status();
    }
    return &fresh_.emplace_back(std::move(page).value());
  }

  // The first part stays on the page, if `whole` has one.
  Status SplitPage(const Rewrite& whole, Entries& downlinks) {
    std::vector<Part> parts;
    if (Status split = Partition(whole.entries, whole.special.level, parts); !split.ok()) {
      return split;
    }
    IndexSpecial special = whole.special;
    for (std::size_t i = parts.size(); i-- > 0;) {
      const Result<PageGuard*> guard =
          i == 0 && whole.guard != nullptr ? Result<PageGuard*>(whole.guard) : Allocate();
      if (!guard.ok()) {
        return guard.status();
      }
      const uint32_t block = guard.value()->id().block;
      downlinks.push_back(EncodeLongEntry(parts[i].key, RowAddress::Of(special.left, 0),
                                          {reinterpret_cast<const char*>(&block), sizeof(block)}));
      rewrites_.push_back({guard.value(), special, std::move(parts[i].entries)});
      special.left = whole.special.left + 1;
      special.right = block;
    }
    return Status::Ok();
  }

  Status SplitRoot(Rewrite root) {
    while (!HasRoom(root.entries, root.special.level)) {
      if (root.special.level + 1 == kMaxIndexLevels) {
        return TooHigh();
      }
      const Rewrite below = {nullptr, root.special, std::exchange(root.entries, {})};
      if (Status split = SplitPage(below, root.entries); !split.ok()) {
        return split;
      }
      meta_.level = ++root.special.level;
    }
    ++root.special.left;
    rewrites_.push_back(std::move(root));
    return Status::Ok();
  }

  Status Write() {
    if (rewrites_.empty() && std::all_of(path_.begin(), path_.end(),
                                         [](const Step& step) { return step.patch.empty(); })) {
      return Status::Ok();  // another writer has widened the summary
    }
    Mutation mutation(tree_.storage_.pages(), 0);
    for (Step& step : path_) {
      if (step.patch.empty()) {
        continue;
      }
      const char* page = step.guard.page();
      PageChange& change = mutation.Change(step.guard);
      if (step.choice.entry == 0) {
        InsertIndexEntry(change, EntryCount(page) + 1, step.patch);
      } else {
        change.Write(static_cast<std::size_t>(EntryBytesOn(page, step.choice.entry).data() - page),
                     step.patch);
      }
    }
    for (const Rewrite& rewrite : rewrites_) {
      IndexPageDraft draft;
      for (const std::string& entry : rewrite.entries) {
        draft.Add(entry);
      }
      draft.WriteTo(mutation.Change(*rewrite.guard), rewrite.special, 0);
    }
    if (meta_guard_.held()) {
      SetIndexMeta(mutation.Change(meta_guard_), meta_);
    }
    return mutation.Commit().status();
  }

  GistTree& tree_;
  GistOperators& operators_;
  IndexRow row_;
  std::size_t leaf_bytes_;
  std::vector<Step> path_;  // from the root to the leaf
  std::vector<Rewrite> rewrites_;
  std::list<PageGuard> fresh_;
  PageGuard meta_guard_;
  IndexMeta meta_ = {};
};

Status GistTree::Insert(GistOperators& operators, std::string_view key, RowAddress at,
                        unsigned fill_factor) {
  // Each new attempt needs another writer's split on this very path.
  constexpr int kMaxAttempts = 10000;
  if (Status size = CheckKeySize(key, true); !size.ok()) {
    return size;
  }
  for (int attempt = 0; attempt < kMaxAttempts; ++attempt) {
    const Result<bool> done = GistInsertion(*this, operators, {key, at, {}}, fill_factor).Run();
    if (!done.ok() || done.value()) {
      return done.status();
    }
  }
  return Damage(kGistRoot, "a downlink below it does not describe its page");
}

}  // namespace pgquorum::fusion
