#include "cachefusion/tx/visibility.h"

#include "base/pure.h"

namespace pgquorum::fusion {

Result<bool> Visibility::IsVisible(const VersionHeader& version, const Snapshot& snapshot) {
  TxWord creator = CreatorOf(version);
  if (creator.stamped() && version.remover == 0) {
    return creator.scn() <= snapshot.scn;  // most rows; never() is beyond every snapshot
  }
  if (own_.Has(creator)) {
    if (version.creator_command >= snapshot.command) {
      return false;
    }
  } else {
    Result<Outcome> outcome = transactions_.LookupFor(creator, snapshot.scn);
    if (!outcome.ok()) {
      return outcome.status();
    }
    if (outcome.value().state != TxState::kCommitted || outcome.value().scn > snapshot.scn) {
      return false;
    }
  }
  TxWord remover = RemoverOf(version);
  if (remover.none() || OnlyLocked(version)) {
    return true;
  }
  if (remover.group()) {
    Result<TxWord> changer = ChangerOf(version);
    if (!changer.ok()) {
      return changer.status();
    }
    remover = changer.value();
  }
  if (own_.Has(remover)) {
    return version.remover_command >= snapshot.command;
  }
  Result<Outcome> outcome = transactions_.LookupFor(remover, snapshot.scn);
  if (!outcome.ok()) {
    return outcome.status();
  }
  return outcome.value().state != TxState::kCommitted || outcome.value().scn > snapshot.scn;
}

Result<Unseen> Visibility::UnseenChange(const VersionHeader& version, const Snapshot& snapshot) {
  Result<TxWord> remover = ChangerOf(version);
  if (!remover.ok()) {
    return remover.status();
  }
  for (TxWord word : {CreatorOf(version), remover.value()}) {
    if (word.none() || own_.Has(word)) {
      continue;
    }
    Result<Outcome> outcome = transactions_.Lookup(word);
    if (!outcome.ok()) {
      return outcome.status();
    }
    if (outcome.value().state == TxState::kAborted) {
      break;
    }
    if (outcome.value().state != TxState::kCommitted || outcome.value().scn > snapshot.scn) {
      return Unseen{word, outcome.value().scn};
    }
  }
  return Unseen{};
}

Result<Touch> Visibility::MayTouch(const VersionHeader& version, RowAddress self, RowLock lock,
                                   uint32_t command) {
  TxWord creator = CreatorOf(version);
  if (own_.Has(creator)) {
    if (version.creator_command >= command) {
      return Touch{TouchResult::kInvisible};
    }
  } else {
    Result<Outcome> outcome = transactions_.Lookup(creator);
    if (!outcome.ok()) {
      return outcome.status();
    }
    if (outcome.value().state != TxState::kCommitted) {
      return Touch{TouchResult::kInvisible};
    }
  }
  return MeetHolders(version, self, lock, command);
}

Result<VersionState> Visibility::StateOf(const VersionHeader& version, TxWord& other) {
  TxWord creator = CreatorOf(version);
  if (!own_.Has(creator)) {
    Result<Outcome> outcome = transactions_.Lookup(creator);
    if (!outcome.ok()) {
      return outcome.status();
    }
    if (outcome.value().state != TxState::kCommitted) {
      other = creator;
      return outcome.value().state == TxState::kActive ? VersionState::kNotYet
                                                       : VersionState::kNever;
    }
  }
  Result<TxWord> remover = ChangerOf(version);
  if (!remover.ok()) {
    return remover.status();
  }
  if (remover.value().none()) {
    return VersionState::kLive;
  }
  if (own_.Has(remover.value())) {
    return VersionState::kRemoved;
  }
  Result<Outcome> outcome = transactions_.Lookup(remover.value());
  if (!outcome.ok()) {
    return outcome.status();
  }
  switch (outcome.value().state) {
    case TxState::kActive:
      other = remover.value();
      return VersionState::kRemoving;
    case TxState::kCommitted:
      return VersionState::kRemoved;
    default:
      return VersionState::kLive;
  }
}

Result<bool> Visibility::IsDead(const VersionHeader& version, Scn horizon) {
  if (own_.Has(CreatorOf(version))) {
    return false;  // older commands of this transaction may still look
  }
  Result<Outcome> creator = transactions_.Lookup(CreatorOf(version));
  if (!creator.ok()) {
    return creator.status();
  }
  if (creator.value().state == TxState::kAborted) {
    return true;
  }
  Result<TxWord> remover = ChangerOf(version);
  if (!remover.ok()) {
    return remover.status();
  }
  if (creator.value().state != TxState::kCommitted || remover.value().none() ||
      own_.Has(remover.value())) {
    return false;
  }
  Result<Outcome> removed = transactions_.Lookup(remover.value());
  if (!removed.ok()) {
    return removed.status();
  }
  return removed.value().state == TxState::kCommitted && removed.value().scn <= horizon;
}

Result<bool> Visibility::Follows(const VersionHeader& version, const VersionHeader& next) {
  Result<TxWord> changer = ChangerOf(version);
  if (!changer.ok()) {
    return changer.status();
  }
  TxWord remover = changer.value();
  TxWord creator = CreatorOf(next);
  if (remover == creator && own_.Has(remover)) {
    return true;
  }
  if (remover == creator && !remover.none()) {
    Result<Outcome> outcome = transactions_.Lookup(remover);
    return outcome.ok() ? Result<bool>(outcome.value().state != TxState::kAborted)
                        : outcome.status();
  }
  if (remover.none() || own_.Has(remover) || own_.Has(creator)) {
    return false;  // both words were written together and would still be equal
  }
  Result<Outcome> removed = transactions_.Lookup(remover);
  if (!removed.ok()) {
    return removed.status();
  }
  Result<Outcome> created = transactions_.Lookup(creator);
  if (!created.ok()) {
    return created.status();
  }
  return removed.value().state == TxState::kCommitted &&
         created.value().state == TxState::kCommitted && removed.value().scn == created.value().scn;
}

Result<Visibility::Stamps> Visibility::StampsOf(const VersionHeader& version) {
  Stamps stamps{CreatorOf(version), RemoverOf(version)};
  if (!stamps.creator.stamped() && !own_.Has(stamps.creator)) {
    Result<Outcome> outcome = transactions_.Lookup(stamps.creator);
    if (!outcome.ok()) {
      return outcome.status();
    }
    if (outcome.value().state == TxState::kCommitted) {
      stamps.creator = TxWord::Committed(outcome.value().scn);
    } else if (outcome.value().state == TxState::kAborted) {
      stamps.creator = TxWord::Never();
    }
  }
  if (!stamps.remover.none() && !stamps.remover.stamped()) {
    Result<std::vector<Held>> held = HeldBy(version);
    if (!held.ok()) {
      return held.status();
    }
    stamps.remover = held.value().empty() ? TxWord() : stamps.remover;
    for (const Held& holder : held.value()) {
      if (holder.outcome.state == TxState::kCommitted) {
        stamps.remover = TxWord::Committed(holder.outcome.scn);  // its locks matter no more
      }
    }
  }
  return stamps;
}

}  // namespace pgquorum::fusion
