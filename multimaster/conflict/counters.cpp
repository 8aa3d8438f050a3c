#include "multimaster/conflict/counters.h"

#include <algorithm>
#include <utility>

#include "multimaster/bug.h"
#include "multimaster/crdt/tally.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// NaN and infinity count as NULL here; the column's constraint then refuses the row.
crdt::Amount AmountOf(const Value& value) {
  return value.kind == Value::Kind::kData ? crdt::Decimal::Parse(value.data) : std::nullopt;
}

bool HasTallyAt(const MergingValues& values, std::size_t i) {
  return i < values.size() && crdt::IsTally(values[i]);
}

}  // namespace

bool HasCounters(const MergingValues& values) {
  return std::any_of(values.begin(), values.end(), crdt::IsTally);
}

MergingValues AsInRow(MergingValues values) {
  std::replace_if(values.begin(), values.end(), crdt::IsTally, crdt::kEmptyTally);
  return values;
}

MergingValues Started(const TableRow& row, SiteId site) {
  MergingValues values = row.merging;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (HasTallyAt(values, i)) {
      values[i] = crdt::Tally::Started(site, AmountOf(row.image[i])).Encode();
    }
  }
  return values;
}

MergingValues Implied(const TableRow& row, const MergingValues& known) {
  if (known.empty()) {
    bool has_site = row.stamp.hlc > kBeforeAll.hlc && !row.is_old;
    return Started(row, has_site ? row.stamp.origin.site : SiteId());
  }
  MergingValues values = row.merging;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (HasTallyAt(values, i) && HasTallyAt(known, i)) {
      values[i] = known[i];
    }
  }
  return values;
}

Result<MergingValues> Counted(const MergingValues& known, const TableRow& before,
                              const TableRow& after, SiteId site, bool corrects) {
  MergingValues values = after.merging;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (!HasTallyAt(values, i)) {
      continue;
    }
    Result<crdt::Tally> tally = crdt::Tally::Decode(HasTallyAt(known, i) ? known[i] : values[i]);
    if (!tally.ok()) {
      return tally.status();
    }
    if (corrects || PGQUORUM_REPLICATION_BUG(kUnshownCountsLost)) {
      tally.value().Correct(AmountOf(before.image[i]));
    }
    tally.value().Change(site, AmountOf(before.image[i]), AmountOf(after.image[i]));
    values[i] = tally.value().Encode();
  }
  return values;
}

Result<std::string> JoinTallies(std::string_view a, std::string_view b) {
  Result<crdt::Tally> mine = crdt::Tally::Decode(a);
  Result<crdt::Tally> theirs = crdt::Tally::Decode(b);
  if (!mine.ok() || !theirs.ok()) {
    return mine.ok() ? theirs.status() : mine.status();
  }
  mine.value().Join(theirs.value());
  return mine.value().Encode();
}

Image WithSums(Image image, const MergingValues& values) {
  for (std::size_t i = 0; i < image.size(); ++i) {
    if (!HasTallyAt(values, i)) {
      continue;
    }
    Result<crdt::Tally> tally = crdt::Tally::Decode(values[i]);
    if (!tally.ok()) {
      continue;  // the next join or count reports it
    }
    crdt::Amount sum = tally.value().Sum();
    if (!crdt::SameAmount(sum, AmountOf(image[i]))) {
      image[i] = sum ? Value::Of(sum->ToString()) : Value::Null();
    }
  }
  return image;
}

bool SameButForCounters(const Image& a, const Image& b, const MergingValues& values) {
  bool same = a.size() == b.size();
  for (std::size_t i = 0; same && i < a.size(); ++i) {
    same = a[i] == b[i] || HasTallyAt(values, i);
  }
  return same;
}

}  // namespace pgquorum::replication
