// What a server keeps beside a row whose state is more than two stamps: tables with replicated
// types, column-level merging, or a strategy that asks who has seen what.
//
// The row itself says most of its state: its values, and through the transaction that wrote it, its
// stamp. So nothing is kept beside a row that one write explains, and an ordinary update of a row
// leaves what is kept alone. `Load` puts both together again, by four rules:
//   nothing kept                      the row is a first insert that knew nothing
//   kept for the row's very writer    what is kept is the state
//   kept for another row              a user here has updated it since, knowing what is kept
//   kept for no row, but there is one its insert did not know what is kept
// The short form (marks.h) is about whichever row the table has.
// A state of which the row should be shown, kept for no row, is that of a displaced one
// (constraints.h): it is not in the table because of others.
// Whoever writes keeps to them: a deletion, an insert that knows a deletion, the first update after
// an insert that did not, a change of a counter column (counters.h), and what cannot be told from
// the row by these rules is written down.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "multimaster/conflict/decide.h"
#include "multimaster/conflict/pending.h"

namespace pgquorum::replication {

// A row as the table has it. Image and merging values have a place for every column that the table
// ever had, so that columns may come and go: null, or empty, where it is of the other kind.
struct TableRow {
  uint32_t writer = 0;  // names the transaction that wrote it, never zero
  Stamp stamp;          // of that transaction; zero when nobody knows any more
  Image image;
  std::vector<std::string> merging;
  bool is_old = false;  // frozen long ago, so that `stamp` may be another transaction's
};

struct Kept {
  uint32_t writer = 0;  // of the row that it is about; zero: of none
  Stamp stamp;          // of the transaction that wrote it down: what is pending in it
  std::string state;    // from ToKeep
};

// kErrMalformedState for bytes that ToKeep does not write. `kept` and `row` may be null.
Result<RowState> Load(const Kept* kept, const TableRow* row, const Surroundings& around);

// What has to be kept so that Load finds `after`, once the table has `row` (null: none) instead of
// what it had. Nothing when what is kept already does.
Result<std::optional<std::string>> ToKeep(const Kept* kept, const RowState& after,
                                          const TableRow* row, const Surroundings& around);

// Whether a user's statement has to write down what is then known (through ToKeep), or the row says
// it. An insert for which there is a row (ON CONFLICT) does not. `before`: the row that an update
// overwrites; where causality counts, one of another site has to stay known.
bool MustKeep(Operation operation, const Kept* kept, const TableRow* before, Origin self,
              const RowShape& shape);

// How a row gets into its table, once `decision` says what it is to be.
enum class Showing : uint8_t {
  kNothing,  // there is none to show, or the table has it
  kWrite,
  // Where only the row itself says when it was written, nobody but a transaction with the same
  // stamp may write it. Until there is one the row is kept like a displaced one.
  kLater,
};
// `here`: the table's row, null: none. `keeps_state`: what the row does not say is kept beside it.
Showing HowToShow(const Decision& decision, const TableRow* here, const Stamp& transaction,
                  bool keeps_state);

// Takes out what the same transaction has written of the row before, since its last write counts.
// Before every Decide. What that had overwritten is what the change has overwritten.
void Supersede(RowState& state, Change& change, const RowShape& shape);

// The writer of `version` knew all up to `line`, and may have forgotten what `state` still has of
// it.
void KnowUpTo(StableLine line, const RowState& state, Version& version);

// What is left of `kept` when no change can come any more that meets anything at or below
// `forgettable` (see Compact): nothing when it stays as it is, an empty text when the row says all
// that matters, or there is nothing to say.
Result<std::optional<std::string>> Shrink(const Kept& kept, const TableRow* row, Hlc forgettable,
                                          const Surroundings& around);

// What is kept, once the table's columns are others. `row` as in Load. `fresh`: what rows have that
// were there before a column came, at its place; `gone`: dropped ones.
Result<std::string> Reshape(const Kept& kept, const TableRow* row, const Image& fresh,
                            const std::vector<bool>& gone);

// A row's whole state, for a site that joins (Learn). Places of columns are the sender's.
std::string EncodeState(const RowState& state);
// kErrMalformedState for bytes that EncodeState does not write.
Result<RowState> DecodeState(std::string_view bytes);
// Gives the columns other places: the i-th is the one that was at from[i], or null for -1.
void Rearrange(RowState& state, const std::vector<int>& from);

}  // namespace pgquorum::replication

#include "base/pure.h"
