// Tables without a key (docs/design/0032-adding-tables-and-joining.md). A row is known only by its
// values, and equal rows are interchangeable. Every site shows the result of running all changes in
// the order of their stamps:
//
//   - An insert, and the second half of an update, is an *arrival*: it adds a row.
//   - A delete, and the first half of an update, is a *removal*: it takes one row with the values
//     that its writer saw. If none is left, it follows the row that had them last through that
//     row's updates. It takes nothing if that row is deleted.
//
// Arrivals are known from the stamps of the table's rows. A site keeps the recent removals in the
// table's history, so that it can run them again when an older change comes late.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "multimaster/clock/hlc.h"

namespace pgquorum::replication::keyless {

// Of all values of a row; the same at every site.
using Digest = std::array<uint8_t, 16>;

// Removals run in the order of this type, wherever they stood in their transaction.
struct Change {
  Stamp stamp;
  bool own = false;              // its transaction had written the row, so it runs after arrivals
  std::optional<Digest> before;  // nothing: an insert
  std::optional<Digest> after;   // nothing: a delete
  auto operator<=>(const Change&) const = default;  // NOLINT(modernize-use-nullptr)
};

// It may be forgotten when its stamp is older than the stable line before the current one.
struct Entry {
  Digest value = {};  // what it is found by; for a removal, where its search has ended
  Stamp stamp;
  std::optional<Change> removal;
  bool found = false;  // the removal took a row with `value`
  // So many more rows with `value` have arrived at that stamp than the table's rows show.
  Stamp arrived;
  int32_t arrivals = 0;
  uint64_t place = 0;  // the caller's

  // A removal that took the row that it named. Up to the stamp of any other entry, a late change of
  // the value needs Replay().
  bool IsOrdinary() const { return removal && found && removal->before == value; }
};

struct Row {
  Stamp written;       // zero: older than every change that can still come
  uint64_t place = 0;  // the caller's
};

struct ValueFacts {
  std::vector<Entry> entries;
  std::vector<Row> rows;
};
// All entries and rows of some values.
using Facts = std::map<Digest, ValueFacts>;

// ---- changes that meet no other ----------------------------------------------------------------

// False: an arrival just adds its row, and a removal takes any row for which MayTake() holds.
// Needs only the entries.
bool NeedsReplay(const Facts& facts, const Stamp& stamp);
bool MayTake(const Change& change, const Stamp& written);
// What to keep of a removal that has taken such a row.
Entry OrdinaryEntry(const Change& change, const Stamp& written);

// ---- the others --------------------------------------------------------------------------------

// The values whose facts are needed together with these for a change at `stamp`.
std::vector<Digest> LinkedValues(const std::vector<Entry>& entries, const Stamp& stamp);

// What a site has to do, all in one transaction.
struct Repair {
  struct Write {
    Digest value;
    Row row;  // to delete; for an insert, the stamp of the value's last arrival
  };
  std::vector<Write> deletes;
  std::vector<Write> inserts;
  std::vector<uint64_t> dropped;  // places of entries
  std::vector<Entry> added;
  Stamp latest;  // no entry that this adds or changes is newer
  // The removal of another site that meant the same row as the change.
  std::optional<Change> rival;
};

// `facts`: of the change's values and of all that are linked to them. The inserted rows will bear
// the change's stamp.
Repair Replay(const Facts& facts, const Change& change);

struct CopyScope {
  Stamp line;            // every site of the table has applied what is older
  bool initial = false;  // except this one
  std::set<Stamp> held;  // transactions that are here, but partly as dead letters
};
// Adds what another site knows. Both arguments are of the same values, closed under LinkedValues().
// The inserted rows will bear no stamp.
Repair Merge(const Facts& mine, const Facts& theirs, const CopyScope& scope);
// The transactions from `line` on that have left a trace in `facts`.
std::set<Stamp> TransactionsOf(const Facts& facts, const Stamp& line);

// By how many rows the entry's value has more just before `stamp` than it has rows that are older.
int64_t RowsGoneSince(const Entry& entry, const Stamp& stamp);

}  // namespace pgquorum::replication::keyless

#include "base/pure.h"
