#include "multimaster/keyless/history.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/pure.h"

namespace pgquorum::replication::keyless {
namespace {

using Arrivals = std::map<std::pair<Stamp, Digest>, int64_t>;

struct Removal {
  Change change;
  const Entry* entry = nullptr;  // null: it is new here
  // Where Run() has ended its search, and the removal that it has followed first.
  Digest reached = {};
  bool found = false;
  std::optional<Change> followed = {};
};

// Some values just before a stamp, and what has happened to them from then on.
struct Timeline {
  std::map<Digest, int64_t> counts;
  std::map<Digest, Change> last_removals;
  Arrivals arrivals;
  std::vector<Removal> removals;
};

const Change* LastRemovalBefore(const std::vector<Entry>& entries, const Stamp& stamp) {
  const Change* last = nullptr;
  for (const Entry& entry : entries) {
    if (entry.removal && entry.found && entry.stamp < stamp &&
        (last == nullptr || *last < *entry.removal)) {
      last = &*entry.removal;
    }
  }
  return last;
}

Timeline TimelineOf(const Facts& facts, const Stamp& since) {
  Timeline timeline;
  for (const auto& [value, known] : facts) {
    int64_t& count = timeline.counts[value];
    for (const Row& row : known.rows) {
      ++(row.written < since ? count : timeline.arrivals[{row.written, value}]);
    }
    for (const Entry& entry : known.entries) {
      count += RowsGoneSince(entry, since);
      if (entry.arrived >= since) {
        timeline.arrivals[{entry.arrived, value}] += entry.arrivals;
      }
      if (entry.removal && entry.stamp >= since) {
        timeline.removals.push_back({*entry.removal, &entry});
      }
    }
    if (const Change* last = LastRemovalBefore(known.entries, since)) {
      timeline.last_removals[value] = *last;
    }
  }
  return timeline;
}

// Follows a row from `value` on, and takes it. Before the arrivals of the removal's own transaction
// it stops at an update of that transaction, and returns the value from which to go on after them.
//
// Nothing that this reads is forgotten yet: the writer saw a row that is not there, so the last
// removal of each value on the way is one that not every site had applied.
std::optional<Digest> Take(Timeline& timeline, Removal& removal, std::optional<Digest> value,
                           bool after_arrivals) {
  const Change& change = removal.change;
  for (std::set<Digest> passed; value && passed.insert(*value).second;) {
    removal.reached = *value;
    if (int64_t& count = timeline.counts[*value]; count > 0) {
      --count;
      removal.found = true;
      timeline.last_removals[*value] = std::max(timeline.last_removals[*value], change);
      break;
    }
    const auto last = timeline.last_removals.find(*value);
    if (change.own || last == timeline.last_removals.end()) {
      break;
    }
    removal.followed = removal.followed.value_or(last->second);
    value = last->second.after;
    if (last->second.stamp == change.stamp && !after_arrivals) {
      return value;
    }
  }
  return std::nullopt;
}

// Leaves the final numbers of rows in `counts`.
void Run(Timeline& timeline) {
  std::ranges::stable_sort(timeline.removals, {}, &Removal::change);
  auto arrival = timeline.arrivals.begin();
  auto arrive_while = [&](auto is_due) {
    for (; arrival != timeline.arrivals.end() && is_due(arrival->first.first); ++arrival) {
      timeline.counts[arrival->first.second] += arrival->second;
    }
  };
  for (auto next = timeline.removals.begin(); next != timeline.removals.end();) {
    const Stamp transaction = next->change.stamp;
    std::vector<std::pair<Removal*, Digest>> stopped;
    for (; next != timeline.removals.end() && next->change.stamp == transaction; ++next) {
      arrive_while([&](const Stamp& stamp) { return MayTake(next->change, stamp); });
      if (std::optional<Digest> value = Take(timeline, *next, next->change.before, false)) {
        stopped.emplace_back(&*next, *value);
      }
    }
    arrive_while([&](const Stamp& stamp) { return stamp <= transaction; });
    for (const auto& [removal, value] : stopped) {
      Take(timeline, *removal, value, true);
    }
  }
  arrive_while([](const Stamp&) { return true; });
}

Stamp LatestOf(const Timeline& timeline, const Stamp& since) {
  Stamp latest = timeline.arrivals.empty() ? since : timeline.arrivals.rbegin()->first.first;
  return timeline.removals.empty() ? latest
                                   : std::max(latest, timeline.removals.back().change.stamp);
}

// Each function adds to `unshown` the arrivals that the table's rows will not show.

void RepairEntries(const Timeline& timeline, Arrivals& unshown, Repair& repair) {
  for (const Removal& removal : timeline.removals) {
    const Entry* old = removal.entry;
    if (old != nullptr && old->value == removal.reached && old->found == removal.found) {
      continue;
    }
    if (old != nullptr) {
      repair.dropped.push_back(old->place);
      unshown[{old->arrived, old->value}] += old->arrivals;
    }
    repair.added.push_back(
        {removal.reached, removal.change.stamp, removal.change, removal.found, Stamp()});
  }
}

void RepairRows(const Facts& facts, const Timeline& timeline, const Stamp& writer,
                Arrivals& unshown, Repair& repair) {
  std::map<Digest, Stamp> last_arrivals;
  for (const auto& [arrival, count] : timeline.arrivals) {
    if (count > 0) {
      last_arrivals[arrival.second] = arrival.first;
    }
  }
  for (const auto& [value, known] : facts) {
    const auto wanted = static_cast<std::size_t>(std::max<int64_t>(timeline.counts.at(value), 0));
    for (std::size_t i = wanted; i < known.rows.size(); ++i) {
      repair.deletes.push_back({value, known.rows[i]});
      ++unshown[{known.rows[i].written, value}];
    }
    for (std::size_t i = known.rows.size(); i < wanted; ++i) {
      repair.inserts.push_back({value, {last_arrivals[value]}});
      --unshown[{writer, value}];
    }
    // From now on a row's stamp does not prove that the value has had a row ever since.
    const bool marked = std::ranges::any_of(known.entries, [&](const Entry& entry) {
      return !entry.removal && entry.stamp >= repair.latest;
    });
    if (wanted > 0 && !marked) {
      repair.added.push_back({value, repair.latest, std::nullopt, false, Stamp()});
    }
  }
}

// `unshown`: the arrivals of `timeline` that are new here.
Repair RepairFor(const Facts& facts, const Timeline& timeline, const Stamp& since,
                 const Stamp& writer, Arrivals unshown) {
  Repair repair;
  repair.latest = LatestOf(timeline, since);
  RepairEntries(timeline, unshown, repair);
  RepairRows(facts, timeline, writer, unshown, repair);
  for (const auto& [arrival, count] : unshown) {
    if (arrival.first && count != 0) {
      repair.added.push_back({arrival.second, repair.latest, std::nullopt, false, arrival.first,
                              static_cast<int32_t>(count)});
    }
  }
  return repair;
}

std::optional<Change> RivalOf(const Timeline& timeline, const Change& change) {
  for (const Removal& removal : timeline.removals) {
    if (!removal.followed || removal.followed->stamp.origin == removal.change.stamp.origin) {
      continue;
    }
    if (removal.entry == nullptr) {
      return removal.followed;
    }
    if (removal.followed == change) {
      return removal.change;
    }
  }
  return std::nullopt;
}

}  // namespace

bool NeedsReplay(const Facts& facts, const Stamp& stamp) {
  return std::ranges::any_of(facts, [&](const auto& value) {
    return std::ranges::any_of(value.second.entries, [&](const Entry& entry) {
      return entry.stamp >= stamp && !entry.IsOrdinary();
    });
  });
}

bool MayTake(const Change& change, const Stamp& written) {
  return change.own ? written <= change.stamp : written < change.stamp;
}

Entry OrdinaryEntry(const Change& change, const Stamp& written) {
  return {change.before.value_or(Digest()), change.stamp, change, true, written, 1};
}

std::vector<Digest> LinkedValues(const std::vector<Entry>& entries, const Stamp& stamp) {
  std::vector<Digest> values;
  auto add = [&](const std::optional<Digest>& value) {
    if (value) {
      values.push_back(*value);
    }
  };
  for (const Entry& entry : entries) {
    if (entry.removal && entry.stamp >= stamp) {
      add(entry.removal->before);
      add(entry.removal->after);
    }
  }
  if (const Change* last = LastRemovalBefore(entries, stamp)) {
    add(last->after);
  }
  return values;
}

Repair Replay(const Facts& facts, const Change& change) {
  Timeline timeline = TimelineOf(facts, change.stamp);
  Arrivals gained;
  if (change.before) {
    timeline.removals.push_back({change});
  }
  if (change.after) {
    ++timeline.arrivals[{change.stamp, *change.after}];
    ++gained[{change.stamp, *change.after}];
  }
  Run(timeline);
  Repair repair = RepairFor(facts, timeline, change.stamp, change.stamp, std::move(gained));
  repair.rival = RivalOf(timeline, change);
  return repair;
}

Repair Merge(const Facts& mine, const Facts& theirs, const CopyScope& scope) {
  Timeline timeline = TimelineOf(mine, scope.line);
  const Timeline other = TimelineOf(theirs, scope.line);
  Arrivals gained;
  for (const auto& [arrival, count] : other.arrivals) {
    if (int64_t& here = timeline.arrivals[arrival];
        count > here && !scope.held.contains(arrival.first)) {
      gained[arrival] = count - std::exchange(here, count);
    }
  }
  std::map<Change, int64_t> known;
  for (const Removal& removal : timeline.removals) {
    ++known[removal.change];
  }
  for (const Removal& removal : other.removals) {
    if (--known[removal.change] < 0 && !scope.held.contains(removal.change.stamp)) {
      timeline.removals.push_back({removal.change});
    }
  }
  std::vector<Entry> older;
  if (scope.initial) {
    for (const auto& [value, count] : other.counts) {
      timeline.counts[value] = std::max(timeline.counts[value], count);
    }
    for (const auto& [value, removal] : other.last_removals) {
      if (timeline.last_removals.emplace(value, removal).second) {
        older.push_back({value, removal.stamp, removal, true, Stamp()});
      }
    }
  }
  Run(timeline);
  Repair repair = RepairFor(mine, timeline, scope.line, Stamp(), std::move(gained));
  std::ranges::copy(older, std::back_inserter(repair.added));
  return repair;
}

std::set<Stamp> TransactionsOf(const Facts& facts, const Stamp& line) {
  const Timeline timeline = TimelineOf(facts, line);
  std::set<Stamp> stamps;
  for (const auto& [arrival, count] : timeline.arrivals) {
    if (count > 0) {
      stamps.insert(arrival.first);
    }
  }
  for (const Removal& removal : timeline.removals) {
    stamps.insert(removal.change.stamp);
  }
  return stamps;
}

int64_t RowsGoneSince(const Entry& entry, const Stamp& stamp) {
  const bool taken = entry.removal && entry.found && entry.stamp >= stamp;
  return (taken ? 1 : 0) - (entry.arrived >= stamp ? entry.arrivals : 0);
}

}  // namespace pgquorum::replication::keyless
