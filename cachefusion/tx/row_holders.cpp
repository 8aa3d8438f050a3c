#include "cachefusion/tx/row_holders.h"

#include <algorithm>

#include "base/check.h"
#include "base/storage/errors.h"
#include "cachefusion/tx/visibility.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// A holder in a list: lock 2 bits | changes 1 | instance 7 | number 51.
constexpr int kLockAt = 59;
constexpr int kChangesAt = 58;
constexpr int kInstanceAt = 51;
static_assert(kLockAt + 2 == TxEntry::kValueBits);

constexpr uint32_t kChangeMarks = kMarkKeyChanged | kMarkMoved | kVersionHotUpdated;

}  // namespace

bool Conflict(RowLock a, RowLock b) {
  // Key share meets update only; share meets the two exclusive ones; those meet each other.
  constexpr bool kConflicts[4][4] = {{false, false, false, true},
                                     {false, false, true, true},
                                     {false, true, true, true},
                                     {true, true, true, true}};
  return kConflicts[static_cast<int>(a)][static_cast<int>(b)];
}

uint64_t RowHolder::Listed() const {
  PGQUORUM_CHECK(!word.stamped() && !word.group() && word.number() >> kInstanceAt == 0);
  return uint64_t(lock) << kLockAt | uint64_t{changes} << kChangesAt |
         uint64_t{word.instance().value()} << kInstanceAt | word.number();
}

RowHolder RowHolder::FromList(uint64_t value) {
  InstanceId instance(static_cast<uint8_t>(value >> kInstanceAt & 127));
  return {TxWord::Of(instance, value & ((uint64_t{1} << kInstanceAt) - 1)),
          static_cast<RowLock>(value >> kLockAt & 3), (value >> kChangesAt & 1) != 0};
}

Result<std::vector<RowHolder>> Visibility::ListedBy(const VersionHeader& version) {
  std::vector<RowHolder> holders;
  TxWord remover = RemoverOf(version);
  if (remover.none()) {
    return holders;
  }
  if (!remover.group()) {
    holders.push_back({remover, LockOf(version), !OnlyLocked(version)});
    return holders;
  }
  Result<std::vector<uint64_t>> listed = transactions_.ReadGroup(remover);
  if (!listed.ok()) {
    return listed.status();
  }
  for (uint64_t value : listed.value()) {
    holders.push_back(RowHolder::FromList(value));
  }
  return holders;
}

Result<std::vector<Visibility::Held>> Visibility::HeldBy(const VersionHeader& version) {
  Result<std::vector<RowHolder>> listed = ListedBy(version);
  if (!listed.ok()) {
    return listed.status();
  }
  std::vector<Held> held;
  for (const RowHolder& holder : listed.value()) {
    if (own_.Has(holder.word)) {
      held.push_back({holder, Outcome{}, true});
      continue;
    }
    Result<Outcome> outcome = transactions_.Lookup(holder.word);
    if (!outcome.ok()) {
      return outcome.status();
    }
    TxState state = outcome.value().state;
    if (state == TxState::kActive || (state == TxState::kCommitted && holder.changes)) {
      held.push_back({holder, outcome.value(), false});
    }
  }
  return held;
}

Result<TxWord> Visibility::ChangerOf(const VersionHeader& version) {
  TxWord remover = RemoverOf(version);
  if (remover.none() || OnlyLocked(version)) {
    return TxWord();
  }
  if (!remover.group()) {
    return remover;
  }
  Result<std::vector<RowHolder>> listed = ListedBy(version);
  if (!listed.ok()) {
    return listed.status();
  }
  auto changer = std::find_if(listed.value().begin(), listed.value().end(),
                              [](const RowHolder& holder) { return holder.changes; });
  return changer != listed.value().end()
             ? Result<TxWord>(changer->word)
             : Status::Error(kErrDamaged, "nobody is listed who changed a row that was changed");
}

Result<Touch> Visibility::MeetHolders(const VersionHeader& version, RowAddress self, RowLock lock,
                                      uint32_t command) {
  if (RemoverOf(version).none()) {
    return Touch{};
  }
  Result<std::vector<Held>> held = HeldBy(version);
  if (!held.ok()) {
    return held.status();
  }
  // A change that is for good counts as strongly as its transaction held the row: as much as is
  // left when the version has been stamped.
  Touch touch;
  bool enough = false;  // what this transaction holds: nobody can hold anything that conflicts
  for (const auto& [holder, outcome, own] : held.value()) {
    if (own && holder.changes) {
      // By an earlier command: not there any more. By this one or a later: the caller's error.
      return version.remover_command >= command
                 ? Touch{TouchResult::kOwnCommand, {}, {}, version.remover_command}
                 : Touch{TouchResult::kInvisible};
    }
    if (own) {
      touch.held = true;
      enough = enough || holder.lock >= lock;
    } else if (!Conflict(outcome.state == TxState::kCommitted ? LockOf(version) : holder.lock,
                         lock)) {
      continue;
    } else if (outcome.state == TxState::kCommitted) {
      return Touch{
          version.next == self ? TouchResult::kRemoved : TouchResult::kReplaced, {}, outcome.scn};
    } else if (touch.result != TouchResult::kWait || holder.word.bits() < touch.holder.bits()) {
      // For the eldest first, as PostgreSQL does: a deadlock is found when its circle closes.
      touch.result = TouchResult::kWait;
      touch.holder = holder.word;
    }
  }
  if (enough) {
    touch.result = TouchResult::kOk;
  } else if (touch.result == TouchResult::kOk) {
    touch.held = false;
  }
  return touch;
}

Result<Visibility::Hold> Visibility::HoldOf(const VersionHeader& version,
                                            const std::vector<RowHolder>& holders) {
  if (holders.empty()) {
    return Hold{};
  }
  Hold hold{holders.front().word, kMarkLockOnly};
  RowLock strongest = RowLock::kKeyShare;
  for (const RowHolder& holder : holders) {
    strongest = std::max(strongest, holder.lock);
    if (holder.changes) {
      hold.marks = version.marks & kChangeMarks;
    }
  }
  hold.marks |= static_cast<uint32_t>(strongest);
  if (holders.size() == 1) {
    return hold;
  }
  Result<std::vector<RowHolder>> listed = ListedBy(version);
  if (!listed.ok()) {
    return listed.status();
  }
  if (listed.value() == holders) {
    hold.word = RemoverOf(version);
    return hold;
  }
  std::vector<uint64_t> values;
  for (const RowHolder& holder : holders) {
    values.push_back(holder.Listed());
  }
  Result<TxWord> group = transactions_.WriteGroup(values);
  hold.word = group.ok() ? group.value() : TxWord();
  return group.ok() ? Result<Hold>(hold) : group.status();
}

Result<Visibility::Hold> Visibility::HoldWith(const VersionHeader& version, const RowHolder& mine) {
  if (RemoverOf(version).none()) {
    uint32_t only = mine.changes ? 0U : uint32_t{kMarkLockOnly};
    return Hold{mine.word, static_cast<uint32_t>(mine.lock) | only};
  }
  Result<std::vector<Held>> held = HeldBy(version);
  if (!held.ok()) {
    return held.status();
  }
  std::vector<RowHolder> holders;
  RowHolder joined = mine;
  for (const Held& other : held.value()) {
    if (other.outcome.state == TxState::kCommitted) {
      return Hold{RemoverOf(version), version.marks};  // nobody comes for this version any more
    }
    if (other.holder.word == mine.word) {
      joined.lock = std::max(joined.lock, other.holder.lock);
      joined.changes = joined.changes || other.holder.changes;
    } else {
      holders.push_back(other.holder);
    }
  }
  holders.push_back(joined);
  Result<Hold> hold = HoldOf(version, holders);
  if (hold.ok() && mine.changes) {
    hold.value().marks &= ~kChangeMarks;  // of a change that was rolled back
  }
  return hold;
}

Result<Visibility::Hold> Visibility::HoldOfOthers(const VersionHeader& version) {
  if (RemoverOf(version).none()) {
    return Hold{};
  }
  Result<std::vector<Held>> held = HeldBy(version);
  if (!held.ok()) {
    return held.status();
  }
  std::vector<RowHolder> holders;
  for (const Held& other : held.value()) {
    if (!other.own && !other.holder.changes) {
      holders.push_back(other.holder);
    }
  }
  return HoldOf(version, holders);
}

}  // namespace pgquorum::fusion
