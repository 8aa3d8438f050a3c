#include "multimaster/sim/action_world.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/random.h"
#include "multimaster/conflict/late_action.h"
#include "multimaster/keyless/history.h"

#include "base/pure.h"

namespace pgquorum::replication::sim {
namespace {

// A child's values. Those without a key have an id too, but only the checks look at it.
using Child = keyless::Digest;
enum ChildCell : uint8_t { kChildId, kChildParent, kChildNote };
using Children = std::vector<std::pair<Child, Stamp>>;

constexpr uint8_t kNoParent = 0;
constexpr uint8_t kDefaultParent = 1;
constexpr std::size_t kActionSites = 3;
constexpr int kActionSteps = 60;

struct ParentChange {
  uint8_t key;
  uint8_t new_key;  // kNoParent: a delete
};

struct ActionCommit {
  std::optional<ParentChange> parent;
  std::vector<keyless::Change> children;
  std::array<std::size_t, kActionSites> seen = {};
};

struct ActionSite {
  std::set<uint8_t> parents = {kNoParent, kDefaultParent, 2, 3, 4, 5, 6, 7};
  std::map<uint8_t, uint8_t> changed_parents;  // by the lost value, the key that its row has now
  std::map<uint8_t, keyless::Change> keyed;    // the newest of each child
  std::set<std::pair<uint8_t, uint8_t>> restricted;  // children, and the values that they reference
  keyless::Facts keyless;
  std::vector<ActionCommit> sent;
  std::array<std::size_t, kActionSites> heard = {};

  // Displaced ones too.
  Children AllChildren() const {
    Children children;
    for (const auto& [id, change] : keyed) {
      if (change.after) {
        children.emplace_back(*change.after, change.stamp);
      }
    }
    for (const auto& [value, known] : keyless) {
      for (const keyless::Row& row : known.rows) {
        children.emplace_back(value, row.written);
      }
    }
    return children;
  }
};

Child WithParent(Child child, uint8_t parent) {
  child[kChildParent] = parent;
  return child;
}

std::string ChildText(const std::optional<Child>& child) {
  return child ? std::to_string((*child)[kChildId]) + "/" + std::to_string((*child)[kChildParent]) +
                     "/" + std::to_string((*child)[kChildNote])
               : "none";
}

class ActionSites {
 public:
  ActionSites(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace)
      : random_(seed),
        bugs_(bugs),
        coverage_(coverage),
        trace_(trace),
        has_key_(random_.Chance(1, 2)),
        on_delete_(static_cast<ForeignKeyAction>(random_.Between(1, 3))),
        on_update_(static_cast<ForeignKeyAction>(random_.Between(0, 3))) {}

  std::string Run() {
    for (int step = 0; step < kActionSteps; ++step) {
      const std::size_t at = random_.Below(kActionSites);
      if (random_.Chance(2, 5)) {
        Hear(at, random_.Below(kActionSites));
      } else if (random_.Chance(1, 6)) {
        TakeLateActions(at);
      } else if (random_.Chance(1, 4)) {
        ChangeParent(at);
      } else {
        WriteChild(at);
      }
    }
    for (std::size_t turn = 0; turn < 2 * kActionSites; ++turn) {
      HearAll(turn % kActionSites);
      TakeLateActions(turn % kActionSites);
    }
    return Check();
  }

 private:
  // ---- one server ----

  std::optional<Child> AfterAction(const Child& child, uint8_t new_key) const {
    const ForeignKeyAction action = new_key == kNoParent ? on_delete_ : on_update_;
    if (action == ForeignKeyAction::kNone) {
      return std::nullopt;  // its write is the one that is refused
    }
    if (action == ForeignKeyAction::kCascade) {
      return new_key == kNoParent ? std::nullopt : std::optional(WithParent(child, new_key));
    }
    return WithParent(child, action == ForeignKeyAction::kSetNull ? kNoParent : kDefaultParent);
  }

  std::optional<Child> AfterAllActions(std::optional<Child> child) const {
    while (child && fates_.contains((*child)[kChildParent])) {
      child = AfterAction(*child, fates_.at((*child)[kChildParent]));
    }
    return child;
  }

  bool IsRefused(const Child& child) const {
    const auto fate = fates_.find(child[kChildParent]);
    return on_update_ == ForeignKeyAction::kNone && fate != fates_.end() &&
           fate->second != kNoParent;
  }

  // ---- users ----

  bool Clears(const ActionSite& site, const Child& child) const {
    return has_key_ && on_delete_ != ForeignKeyAction::kCascade &&
           !site.restricted.contains({child[kChildId], child[kChildParent]});
  }

  // Nothing: it is displaced.
  std::optional<Child> AsShown(const ActionSite& site, const Child& child) const {
    if (site.parents.contains(child[kChildParent])) {
      return child;
    }
    return Clears(site, child) ? AfterAction(child, kNoParent) : std::nullopt;
  }

  uint8_t DrawParent(const ActionSite& site) {
    return *std::next(site.parents.begin(),
                      static_cast<std::ptrdiff_t>(random_.Below(site.parents.size())));
  }

  // Without a key, an update of a deleted row makes a new one, which deletes of the old one miss
  // (keyless/history.h).
  bool IsOutlived(const Child& child) const {
    return !has_key_ && updates_after_delete_.contains(child[kChildId]) &&
           last_writes_.at(child[kChildId]) != child;
  }

  // Only one site changes a parent, so that it has one history.
  void ChangeParent(std::size_t at) {
    const uint8_t key = DrawParent(sites_[at]);
    if (key <= kDefaultParent || key % kActionSites != at) {
      return;
    }
    const auto new_key =
        static_cast<uint8_t>(random_.Chance(1, 3) ? kNoParent : key + 2 * kActionSites);
    ActionCommit commit{ParentChange{key, new_key}, {}};
    for (const auto& [child, written] : sites_[at].AllChildren()) {
      if (child[kChildParent] == key) {
        if (new_key != kNoParent && on_update_ == ForeignKeyAction::kNone) {
          return;
        }
        commit.children.push_back({Stamp(), false, child, AfterAction(child, new_key)});
        if (commit.children.back().after || !IsOutlived(child)) {
          last_writes_[child[kChildId]] = commit.children.back().after;
        }
      }
    }
    fates_[key] = new_key;
    Commit(at, std::move(commit));
  }

  void WriteChild(std::size_t at) {
    const Children children = sites_[at].AllChildren();
    std::optional<Child> before;
    if (!children.empty() && random_.Chance(2, 3)) {
      before = children[random_.Below(children.size())].first;
    }
    if (!before || AsShown(sites_[at], *before)) {
      ++notes_;
      const Child after = {before ? (*before)[kChildId] : notes_, DrawParent(sites_[at]), notes_};
      last_writes_[after[kChildId]] = after;
      Commit(at, {std::nullopt, {{Stamp(), false, before, after}}});
    }
  }

  // ---- workers ----

  void Commit(std::size_t at, ActionCommit commit) {
    ++now_;
    for (keyless::Change& change : commit.children) {
      change.stamp = {Hlc(now_), {SiteId(static_cast<uint16_t>(at + 1)), 1}};
      if (const uint8_t id = change.before.value_or(Child())[kChildId]; !change.after) {
        updates_after_delete_.try_emplace(id);
      } else if (updates_after_delete_.contains(id)) {
        ++updates_after_delete_[id];
      }
      if (trace_) {
        std::printf("site %zu: child %s becomes %s\n", at + 1, ChildText(change.before).c_str(),
                    ChildText(change.after).c_str());
      }
    }
    commit.seen = sites_[at].heard;
    sites_[at].sent.push_back(std::move(commit));
    Hear(at, at);
  }

  // A row without a key is there twice while its changes overtake each other, and the checks could
  // not tell which one a user means. So those come in causal order.
  bool Hear(std::size_t at, std::size_t from) {
    ActionSite& site = sites_[at];
    if (site.heard[from] == sites_[from].sent.size()) {
      return false;
    }
    const ActionCommit& commit = sites_[from].sent[site.heard[from]];
    if (!has_key_ && !std::ranges::equal(site.heard, commit.seen, std::greater_equal<>())) {
      return false;
    }
    ++site.heard[from];
    if (commit.parent) {
      site.parents.erase(commit.parent->key);
      site.parents.insert(commit.parent->new_key);
    }
    if (commit.parent && at != from) {
      NoteChangedParent(site, *commit.parent);
    }
    for (const keyless::Change& change : commit.children) {
      if (!has_key_) {
        ApplyKeyless(site, change);
      } else {
        keyless::Change& newest =
            site.keyed[change.before.value_or(change.after.value_or(Child()))[kChildId]];
        newest = std::max(newest, change);
      }
    }
    return true;
  }

  void HearAll(std::size_t at) {
    while (Hear(at, (at + 1) % kActionSites) || Hear(at, (at + 2) % kActionSites)) {
    }
  }

  void NoteChangedParent(ActionSite& site, const ParentChange& change) const {
    for (auto& [value, key] : site.changed_parents) {
      key = key == change.key && !bugs_.second_key_update_missed ? change.new_key : key;
    }
    site.changed_parents[change.key] = change.new_key;
  }

  void ApplyKeyless(ActionSite& site, const keyless::Change& change) {
    for (const std::optional<Child>& value : {change.before, change.after}) {
      site.keyless.try_emplace(value.value_or(Child()));
    }
    keyless::Facts facts = site.keyless;
    for (auto& [value, known] : facts) {
      if (bugs_.displaced_rows_not_replayed && !AsShown(site, value)) {
        known.rows.clear();
      }
    }
    const keyless::Repair repair = keyless::Replay(facts, change);
    for (const keyless::Repair::Write& write : repair.deletes) {
      std::erase_if(site.keyless[write.value].rows,
                    [&](const keyless::Row& row) { return row.place == write.row.place; });
    }
    for (const keyless::Repair::Write& write : repair.inserts) {
      site.keyless[write.value].rows.push_back({change.stamp, ++places_});
    }
    for (auto& [value, known] : site.keyless) {
      std::erase_if(known.entries, [&](const keyless::Entry& entry) {
        return std::ranges::count(repair.dropped, entry.place) > 0;
      });
    }
    for (keyless::Entry entry : repair.added) {
      entry.place = ++places_;
      site.keyless[entry.value].entries.push_back(entry);
    }
  }

  bool IsRowOf(std::size_t at, const Child& child, const Stamp& written) const {
    auto put_back = [&](const keyless::Entry& entry) {
      return entry.arrivals > 0 && entry.arrived.origin.site.value() == at + 1 && !entry.removal;
    };
    return written.origin.site.value() == at + 1 ||
           (!has_key_ && std::ranges::any_of(sites_[at].keyless.at(child).entries, put_back));
  }

  // A site takes them only for rows that lack their parents there.
  void ShareRestrictions(std::size_t from, ActionSite& to) const {
    for (const auto& [child, written] : to.AllChildren()) {
      const std::pair reference(child[kChildId], child[kChildParent]);
      if (sites_[from].restricted.contains(reference) && !to.parents.contains(reference.second) &&
          !bugs_.restriction_not_shared) {
        to.restricted.insert(reference);
      }
    }
  }

  void TakeLateActions(std::size_t at) {
    ActionSite& site = sites_[at];
    if (!bugs_.action_before_backlog) {
      HearAll(at);
    }
    for (const auto& [child, written] : site.AllChildren()) {
      const auto entry = site.changed_parents.find(child[kChildParent]);
      if (!IsRowOf(at, child, written) || entry == site.changed_parents.end()) {
        continue;
      }
      const uint8_t key = entry->second;
      const bool deleted = key == kNoParent;
      const LostReference lost{on_delete_,
                               on_update_,
                               Clears(site, child),
                               !deleted || fates_.at(entry->first) != kNoParent,
                               deleted,
                               !deleted && site.parents.contains(key)};
      if (has_key_ && MustRestrict(lost)) {
        site.restricted.emplace(child[kChildId], child[kChildParent]);
        coverage_.Hit(Point::kReferenceRestricted);
      }
      const LateAction action = DecideLateAction(lost);
      const Child after = WithParent(child, action == LateAction::kTakeNewValue ? key
                                            : action == LateAction::kSetNull    ? kNoParent
                                                                                : kDefaultParent);
      if (action != LateAction::kNone) {
        Commit(at, {std::nullopt,
                    {{Stamp(), false, child,
                      action == LateAction::kDelete ? std::nullopt : std::optional(after)}}});
        coverage_.Hit(has_key_ ? Point::kLateAction : Point::kLateActionWithoutKey);
      }
    }
    for (ActionSite& peer : sites_) {
      ShareRestrictions(at, peer);
    }
  }

  // Each update of a deleted row without a key brings a row back (keyless/history.h).
  bool MayHaveDoubled(uint8_t id) const {
    return !has_key_ && updates_after_delete_.contains(id) && updates_after_delete_.at(id) > 1;
  }

  std::string Check() const {
    std::multiset<Child> expected;
    for (const auto& [id, write] : last_writes_) {
      if (const std::optional<Child> child = AfterAllActions(write); child && !MayHaveDoubled(id)) {
        expected.insert(*child);
      }
    }
    for (const auto& [child, written] : sites_[0].AllChildren()) {
      if (MayHaveDoubled(child[kChildId]) && !IsRefused(child)) {
        expected.insert(child);
      }
    }
    for (const ActionSite& site : sites_) {
      std::multiset<Child> missing = expected;
      for (const auto& [child, written] : site.AllChildren()) {
        const std::optional<Child> shown = AsShown(site, child);
        if (shown ? missing.extract(*shown).empty() : !IsRefused(child)) {
          return "child " + ChildText(child) + " is wrongly shown as " + ChildText(shown);
        }
      }
      if (!missing.empty()) {
        return "child " + ChildText(*missing.begin()) + " has vanished";
      }
    }
    return "";
  }

  Random random_;
  WorldBugs bugs_;
  Coverage& coverage_;
  bool trace_;
  bool has_key_;
  ForeignKeyAction on_delete_;
  ForeignKeyAction on_update_;
  std::array<ActionSite, kActionSites> sites_;
  std::map<uint8_t, uint8_t> fates_;                     // of parents, as ParentChange
  std::map<uint8_t, std::optional<Child>> last_writes_;  // by users and their cascades
  std::map<uint8_t, int> updates_after_delete_;
  uint64_t now_ = 10;
  uint64_t places_ = 0;
  uint8_t notes_ = 0;
};

}  // namespace

std::string RunActionWorld(uint64_t seed, const WorldBugs& bugs, Coverage& coverage, bool trace) {
  return ActionSites(seed, bugs, coverage, trace).Run();
}

}  // namespace pgquorum::replication::sim
