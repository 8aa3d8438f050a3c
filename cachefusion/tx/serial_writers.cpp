#include "cachefusion/tx/serial_writers.h"

#include "base/pure.h"

namespace pgquorum::fusion {

void SerialWriters::Begin(TxWord word, SerialTransaction transaction) {
  SerialMemory::Word& place = memory_.words[word.number() & kNumberMask];
  // Nobody looks for this word before its first change, which a page's latch orders behind this.
  place.number.store(0);
  place.transaction.store(transaction);
  place.number.store(word.number());
}

void SerialWriters::Commit(Scn scn, SerialTransaction transaction, HighestEnded ended) {
  uint64_t count = memory_.count.load();
  if (count > 0 && static_cast<int32_t>(At(count - 1).ended - ended) > 0) {
    ended = At(count - 1).ended;  // never less than before: see NumberOf()
  }
  memory_.commits[count % SerialMemory::kCommits] = {scn.value(), transaction, ended};
  memory_.count.store(count + 1);
  HoldFrom(scn);
}

void SerialWriters::HoldFrom(Scn scn) {
  if (memory_.held.load() == 0) {
    memory_.held.store(scn.value());
  }
}

std::optional<SerialTransaction> SerialWriters::BehindWord(TxWord word) const {
  const SerialMemory::Word& place = memory_.words[word.number() & kNumberMask];
  uint64_t number = place.number.load();
  SerialTransaction transaction = place.transaction.load();
  if (number == word.number() && place.number.load() == number) {
    return transaction;
  }
  // A later one has its place, or is just taking it.
  bool older = number != 0 && number < word.number();
  return older || (number == 0 && transaction == 0) ? std::optional<SerialTransaction>(0)
                                                    : std::nullopt;
}

std::optional<SerialTransaction> SerialWriters::BehindCommit(Scn scn) const {
  LatchHold hold(latches_, kCommitLatch, LatchMode::kShared);
  uint64_t first = First();
  uint64_t low = first;
  uint64_t high = memory_.count.load();
  while (low < high) {
    uint64_t middle = low + (high - low) / 2;
    if (At(middle).scn < scn.value()) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  if (low < memory_.count.load() && At(low).scn == scn.value()) {
    return At(low).transaction;
  }
  return low == first && first > 0 ? std::nullopt : std::optional<SerialTransaction>(0);
}

}  // namespace pgquorum::fusion
