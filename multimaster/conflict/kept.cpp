#include "multimaster/conflict/kept.h"

#include <algorithm>
#include <utility>

#include "multimaster/bug.h"
#include "multimaster/conflict/counters.h"
#include "multimaster/conflict/kept_format.h"
#include "multimaster/conflict/marks.h"
#include "multimaster/errors.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// A column that the table got since is null in what was written before.
void Widen(Version& version, const RowShape& shape) {
  if (!version.image.empty()) {
    version.image.resize(shape.columns);
  }
  if (!version.marks.empty()) {
    version.marks.resize(shape.columns);
  }
  if (version.before) {
    version.before->resize(shape.columns);
  }
}

// A writer knows what its site wrote before. Without the time of its commit that cannot be said.
void KnowOwnSite(Version& version) {
  if (version.stamp.origin && !IsPending(version.stamp) && version.stamp.hlc.value() > 1) {
    version.seen.Raise(version.stamp.origin, version.stamp.hlc.value() - 1);
  }
}

Result<RowState> Decoded(const Kept& kept, const TableRow* row, const RowShape& shape) {
  std::optional<RowState> decoded = DecodeKept(kept, row);
  if (!decoded) {
    return Status::Error(kErrMalformedState, "what is kept of a replicated row is damaged");
  }
  RowState state = std::move(*decoded);
  for (Version& version : state.versions) {
    Widen(version, shape);
    KnowOwnSite(version);
  }
  if (state.newest) {
    Widen(*state.newest, shape);
  }
  if (!state.marks.empty()) {
    state.marks.resize(shape.columns);
    state.columns.resize(shape.columns);
  }
  for (Merging* merging : {&state.merging, &state.earlier}) {
    if (!merging->values.empty()) {
      merging->values.resize(shape.merging_columns);
    }
  }
  return state;
}

// What `row` is to somebody who knew `known` and wrote it. That there was a row is all that counts
// of what the conflict function had made of versions whose images have gone with it.
Change WriteOf(const RowState& known, const TableRow& row, const Surroundings& around) {
  if (around.policy.strategy == Strategy::kCustom && !known.empty()) {
    TablePolicy policy = around.policy;
    policy.strategy = Strategy::kMultiValue;
    policy.deletions = DeletionRule::kByStrategy;
    policy.deletions_by.reset();
    return WriteOf(known, row, {policy, around.truncated, around.folds, around.stable});
  }
  // Nobody knows when: from before anything was replicated.
  Stamp stamp = row.stamp ? row.stamp : kBeforeAll;
  Operation operation = known.empty() ? Operation::kInsert : Operation::kUpdate;
  Change change = Write(operation, "", known, row.image, Implied(row, known.merging.values),
                        DotOf(stamp), stamp, around);
  change.version.before.reset();
  if (around.policy.shape().by_causality) {
    KnowOwnSite(change.version);
  }
  return change;
}

// The table has lost the row behind our back: what is known of its deletions stays.
void Forget(RowState& state) {
  state.newest.reset();
  std::erase_if(state.versions, [](const Version& version) { return !version.deleted; });
  state.merging.values.clear();
  state.earlier = Merging();
}

// What no later change can meet.
void Trim(RowState& state, const RowShape& shape) {
  bool over = state.newest && state.deleted && state.newest->stamp <= state.deleted->stamp;
  if (over && !shape.column_level) {
    state.newest.reset();
  }
  for (Version& version : state.versions) {
    if (!shape.bases) {
      version.before.reset();
    }
    if (version.deleted) {
      version.image.clear();
    }
  }
  if (state.newest) {
    state.newest->before.reset();
  }
  if (state.deleted) {
    state.deleted->image.clear();
    state.deleted->before.reset();
  }
}

Result<RowState> With(RowState state, const Change& change, const Surroundings& around) {
  RowShape shape = around.policy.shape();
  Status joined = Join(state, StateOf(change, shape), shape, around.folds);
  return joined.ok() ? Result<RowState>(std::move(state)) : joined;
}

Result<RowState> FromMarks(std::string_view kept, const TableRow& row, const Surroundings& around) {
  Change change = WriteOf(RowState(), row, around);
  std::vector<Stamp> marks(change.version.marks.size());
  DecodeMarks(kept, row.stamp, marks);
  for (std::size_t i = 0; i < marks.size(); ++i) {
    change.version.marks[i] = {marks[i], DotOf(marks[i])};
  }
  return With(RowState(), change, around);
}

// In the shortest form that says it all.
std::string Encoded(const RowState& state, const TableRow* row, const Surroundings& around) {
  RowShape shape = around.policy.shape();
  if (row != nullptr && AllowsMarksForm(shape)) {
    std::vector<Stamp> marks;
    for (const Mark& mark : state.marks) {
      marks.push_back(std::max(mark.stamp, kBeforeAll));
    }
    std::string bytes;
    EncodeMarks(marks, row->stamp, bytes);
    Result<RowState> said = FromMarks(bytes, *row, around);
    if (said.ok() && said.value() == state) {
      return bytes;
    }
  }
  // With columns that merge, what a column had before its newest value is compared to what is kept.
  return EncodeKept(state, shape.column_level ? nullptr : row);
}

}  // namespace

Result<RowState> Load(const Kept* kept, const TableRow* row, const Surroundings& around) {
  if (kept != nullptr && IsMarksForm(kept->state)) {
    return row == nullptr ? RowState() : FromMarks(kept->state, *row, around);
  }
  RowShape shape = around.policy.shape();
  RowState state;
  if (kept != nullptr) {
    bool same = row != nullptr && kept->writer == row->writer;
    Result<RowState> decoded = Decoded(*kept, same ? row : nullptr, shape);
    if (!decoded.ok()) {
      return decoded.status();
    }
    state = std::move(decoded).value();
    if (same) {
      return state;
    }
    if (row == nullptr) {
      if (kept->writer != 0) {
        Forget(state);
      }
      return state;
    }
  } else if (row == nullptr) {
    return state;
  }
  bool knew = kept != nullptr && kept->writer != 0;
  Change change = WriteOf(knew ? state : RowState(), *row, around);
  if (knew && !row->stamp) {
    Merging merging = std::move(state.merging);
    state = RowState();  // all of it is older than the row, whose stamp no longer says so
    state.merging = std::move(merging);
  } else if (knew) {
    Supersede(state, change, shape);  // a savepoint of the transaction that wrote it down
  }
  return With(std::move(state), change, around);
}

Result<std::optional<std::string>> ToKeep(const Kept* kept, const RowState& after,
                                          const TableRow* row, const Surroundings& around) {
  RowShape shape = around.policy.shape();
  RowState wanted = after;
  Trim(wanted, shape);
  Result<RowState> found = Load(kept, row, around);
  if (!found.ok()) {
    return found.status();
  }
  Trim(found.value(), shape);
  if (found.value() == wanted && (row != nullptr || kept == nullptr || kept->writer == 0)) {
    return std::optional<std::string>();
  }
  return std::optional(Encoded(wanted, row, around));
}

bool MustKeep(Operation operation, const Kept* kept, const TableRow* before, Origin self,
              const RowShape& shape) {
  switch (operation) {
    case Operation::kDelete:
      return true;
    case Operation::kInsert:
      return kept != nullptr;
    case Operation::kUpdate:
      break;
  }
  bool foreign = before != nullptr && before->stamp.origin != self;
  return shape.column_level || shape.bases || shape.births || (shape.by_causality && foreign) ||
         (kept != nullptr && kept->writer == 0) ||
         (before != nullptr && HasCounters(before->merging) &&
          !PGQUORUM_REPLICATION_BUG(kTallyNotKept));
}

Showing HowToShow(const Decision& decision, const TableRow* here, const Stamp& transaction,
                  bool keeps_state) {
  // What was there before anything was replicated has no stamp, or the least.
  auto known = [](const Stamp& stamp) { return stamp.hlc.value() > 1 ? stamp : Stamp(); };
  const Presented& row = decision.row;
  Stamp wanted = known(row.stamp);
  bool same = here != nullptr && here->image == row.image &&
              here->merging == AsInRow(decision.after.merging.values) &&
              (keeps_state || known(here->stamp) == wanted);
  if (!row.live || same) {
    return Showing::kNothing;
  }
  return keeps_state || known(transaction) == wanted ? Showing::kWrite : Showing::kLater;
}

void Supersede(RowState& state, Change& change, const RowShape& shape) {
  const Stamp& stamp = change.version.stamp;
  auto mine = [&](const Version& version) { return version.stamp == stamp; };
  if (state.merging.life == stamp && !state.merging.whole) {
    // A life that this transaction began, and to which nobody else has added yet: others may have,
    // and be heard first. Should the row be deleted again, the one before has not ended.
    state.merging = std::exchange(state.earlier, Merging());
  }
  if (state.earlier.life == stamp && !state.earlier.whole) {
    state.earlier = Merging();
  }
  if (state.newest && mine(*state.newest)) {
    state.newest.reset();
  }
  if (state.deleted && mine(*state.deleted)) {
    state.deleted.reset();
  }
  const std::vector<Mark>& marks = change.version.marks;
  for (std::size_t i = 0; i < state.marks.size() && i < marks.size(); ++i) {
    if (state.marks[i].stamp == stamp && marks[i].stamp == stamp) {
      state.columns[i] = change.version.image[i];
    }
  }
  for (Version& version : state.versions) {
    if (mine(version) && shape.bases) {
      change.version.before = std::move(version.before);
    }
  }
  // Without a version of it here, somebody who had seen the transaction was heard first: that stays
  // seen, with all that he had seen of its site beside it.
  if (shape.by_causality && std::erase_if(state.versions, mine) > 0) {
    state.seen.Erase(stamp.origin);
    if (stamp.hlc.value() > 1) {
      state.seen.Raise(stamp.origin, stamp.hlc.value() - 1);
    }
  }
}

void KnowUpTo(StableLine line, const RowState& state, Version& version) {
  for (const Version& old : state.versions) {
    if (old.stamp.hlc <= line) {
      version.seen.Raise(old.dot);
    }
  }
}

namespace {

// With everything old, neither the columns' own times nor the numbers that the last writer gave
// its counters say more than the row.
void ForgetMarks(RowState& state, const TableRow& row) {
  auto settle = [&](Version& version) {
    version.image = row.image;
    version.marks.assign(version.marks.size(), {version.stamp, version.dot});
  };
  if (state.newest) {
    settle(*state.newest);
    state.columns = state.marks.empty() ? Image() : row.image;
    state.marks = state.newest->marks;
  }
  if (state.versions.size() == 1) {
    settle(state.versions.front());
  }
}

}  // namespace

Result<std::optional<std::string>> Shrink(const Kept& kept, const TableRow* row, Hlc forgettable,
                                          const Surroundings& around) {
  RowShape shape = around.policy.shape();
  Result<RowState> found = Load(&kept, row, around);
  if (!found.ok()) {
    return found.status();
  }
  RowState state = std::move(found).value();
  if (HighestStamp(state).hlc > forgettable) {
    // Old marks of a row that is still being updated are all that it needs: they are what is left.
    bool in_use = IsMarksForm(kept.state) && kept.stamp.hlc <= forgettable;
    return in_use ? std::optional(kept.state) : std::nullopt;
  }
  bool gone = Compact(state, shape, around.truncated, forgettable);
  if (row != nullptr) {
    Result<RowState> said = Load(nullptr, row, around);
    if (!said.ok()) {
      return said.status();
    }
    if (shape.column_level || HasCounters(row->merging)) {
      ForgetMarks(state, *row);
    }
    std::for_each(state.versions.begin(), state.versions.end(), KnowOwnSite);
    gone = state == said.value();
  }
  if (gone) {
    return std::optional(std::string());
  }
  return std::optional(Encoded(state, row, around));
}

Result<std::string> Reshape(const Kept& kept, const TableRow* row, const Image& fresh,
                            const std::vector<bool>& gone) {
  if (IsMarksForm(kept.state)) {
    return kept.state;
  }
  bool same = row != nullptr && kept.writer == row->writer;
  std::optional<RowState> state = DecodeKept(kept, same ? row : nullptr);
  if (!state) {
    return Status::Error(kErrMalformedState, "what is kept of a replicated row is damaged");
  }
  auto plain = [&](Image& image) {
    if (image.empty()) {
      return;
    }
    std::size_t had = image.size();
    image.resize(fresh.size());
    for (std::size_t i = 0; i < image.size(); ++i) {
      image[i] = i >= had || gone[i] ? fresh[i] : std::move(image[i]);
    }
  };
  auto one = [&](Version& version) {
    plain(version.image);
    if (version.before) {
      plain(*version.before);
    }
  };
  if (state->newest) {
    one(*state->newest);
  }
  if (state->deleted) {
    one(*state->deleted);
  }
  std::for_each(state->versions.begin(), state->versions.end(), one);
  plain(state->columns);
  return EncodeKept(*state, nullptr);
}

void Rearrange(RowState& state, const std::vector<int>& from) {
  auto move = [&](auto& values) {
    if (values.empty()) {
      return;
    }
    std::remove_reference_t<decltype(values)> moved(from.size());
    for (std::size_t i = 0; i < from.size(); ++i) {
      auto place = static_cast<std::size_t>(from[i]);
      if (from[i] >= 0 && place < values.size()) {
        moved[i] = values[place];
      }
    }
    values = std::move(moved);
  };
  auto one = [&](Version& version) {
    move(version.image);
    move(version.marks);
    if (version.before) {
      move(*version.before);
    }
  };
  if (state.newest) {
    one(*state.newest);
  }
  if (state.deleted) {
    one(*state.deleted);
  }
  std::for_each(state.versions.begin(), state.versions.end(), one);
  move(state.columns);
  move(state.marks);
  move(state.merging.values);
  move(state.earlier.values);
}

}  // namespace pgquorum::replication
