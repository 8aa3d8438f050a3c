#include "multimaster/crdt/tally.h"

#include <algorithm>
#include <utility>

#include "multimaster/bug.h"
#include "multimaster/crdt/format.h"
#include "multimaster/errors.h"

#include "base/pure.h"

namespace pgquorum::crdt {
namespace {

// The names of parts. Those of sites have the site's number added.
constexpr uint32_t kZeroStart = 0;    // needs no site: counting it twice does no harm
constexpr uint32_t kBase = 1;         // the start, where its site is not known
constexpr uint32_t kCorrections = 2;  // shared by all sites
constexpr uint32_t kStarts = 1 << 16;
constexpr uint32_t kChanges = 2 << 16;
constexpr uint32_t kNoPart = 3 << 16;

// A name, and two steps of a number and a text.
constexpr std::size_t kLeastPartSize = 7;

}  // namespace

bool SameAmount(const Amount& a, const Amount& b) {
  return a && b ? (*a - *b).IsZero() : !a && !b;
}

void Tally::Step::Raise(const Step& other) {
  if (other.changes != changes ? other.changes > changes
                               : other.total.ToString() > total.ToString()) {
    *this = other;
  }
}

Tally Tally::Started(replication::SiteId site, const Amount& value) {
  Tally tally;
  if (value) {
    uint32_t part = site.value() == 0 ? kBase : kStarts + site.value();
    tally.parts_[value->IsZero() ? kZeroStart : part].now = {1, *value};
  }
  return tally;
}

Result<Tally> Tally::Decode(std::string_view bytes) {
  FlatReader in(bytes);
  Tally tally;
  in.Byte();  // type and version are compared below
  in.Byte();
  for (std::size_t left = in.Count(kLeastPartSize); left > 0 && in.ok(); --left) {
    Part& part = tally.parts_[static_cast<uint32_t>(in.Number() % kNoPart)];
    for (Step* step : {&part.now, &part.cancelled}) {
      step->changes = std::min<uint64_t>(in.Number(), INT64_MAX);
      step->total = Decimal::Parse(in.Bytes()).value_or(Decimal());
    }
  }
  tally.DropStartsInBase();
  if (!in.Finished() || tally.Encode() != bytes) {
    return Status::Error(replication::kErrMalformedState, "the state of a counter is damaged");
  }
  return tally;
}

std::string Tally::Encode() const {
  std::string bytes(kEmptyTally.substr(0, 2));
  auto put = [&](uint64_t number) {
    std::size_t at = bytes.size();
    bytes.resize(at + NumberSize(number));
    FlatWriter(std::span(bytes).subspan(at)).Number(number);
  };
  put(parts_.size());
  for (const auto& [name, part] : parts_) {
    put(name);
    for (const Step* step : {&part.now, &part.cancelled}) {
      std::string total = step->total.ToString();
      put(step->changes);
      put(total.size());
      bytes += total;
    }
  }
  return bytes;
}

Amount Tally::Sum() const {
  Amount sum;
  for (const auto& [name, part] : parts_) {
    if (part.counts()) {
      sum = sum.value_or(Decimal()) + part.now.total - part.cancelled.total;
    }
  }
  return sum;
}

void Tally::Reach(uint32_t name, const Amount& target) {
  Amount sum = Sum();
  if (SameAmount(sum, target)) {
    return;
  }
  if (!target) {
    for (auto& [other, part] : parts_) {
      part.cancelled.Raise(part.now);
    }
    // What is a site's start here may be the base elsewhere.
    parts_[kBase].cancelled.Raise({1, Decimal()});
    return;
  }
  Part& part = parts_[name];
  Step last = part.counts() ? part.now : part.cancelled;
  part.now = {last.changes + 1, last.total + *target - sum.value_or(Decimal())};
}

void Tally::Change(replication::SiteId site, const Amount& from, const Amount& to) {
  if (!SameAmount(from, to)) {
    Reach(kChanges + site.value(),
          to ? Amount(Sum().value_or(Decimal()) + *to - from.value_or(Decimal())) : to);
  }
}

void Tally::Correct(const Amount& shown) {
  Reach(kCorrections, shown);
}

// Sites forget who inserted a row at different times. The base is the same number by another name.
void Tally::DropStartsInBase() {
  if (auto base = parts_.find(kBase); base != parts_.end() && base->second.now.changes > 0 &&
                                      !PGQUORUM_REPLICATION_BUG(kStartCountedTwice)) {
    parts_.erase(parts_.lower_bound(kStarts), parts_.lower_bound(kChanges));
  }
}

void Tally::Join(const Tally& other) {
  for (const auto& [name, theirs] : other.parts_) {
    Part& mine = parts_.try_emplace(name, theirs).first->second;
    mine.now.Raise(theirs.now);
    mine.cancelled.Raise(theirs.cancelled);
  }
  DropStartsInBase();
}

}  // namespace pgquorum::crdt
