// The state of an ordinary number column that merges as a counter. The row has only the number; the
// tally is kept beside it, and says who has contributed what. FORMAT.md has its bytes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "multimaster/clock/origin.h"
#include "multimaster/crdt/decimal.h"

namespace pgquorum::crdt {

// A column's value: nothing is NULL.
using Amount = std::optional<Decimal>;

// Whatever their scales.
bool SameAmount(const Amount& a, const Amount& b);

// Of a column that has always been NULL.
inline constexpr std::string_view kEmptyTally{"\x80\x01\x00", 3};

// By its first byte, which no CRDT type has.
inline bool IsTally(std::string_view bytes) {
  return bytes.starts_with(kEmptyTally.front());
}

class Tally {
 public:
  // Of a row that `site` has inserted with `value`. Site zero: nobody knows who has.
  static Tally Started(replication::SiteId site, const Amount& value);

  // kErrMalformedState for bytes that Encode does not write.
  static Result<Tally> Decode(std::string_view bytes);
  std::string Encode() const;

  // NULL while nothing has been counted that an assigned NULL has not cancelled.
  Amount Sum() const;

  // A user at `site` changes a row that shows `from`; the sum moves by the difference. A row shows
  // another number than the sum if that breaks a constraint.
  void Change(replication::SiteId site, const Amount& from, const Amount& to);
  // Gives up the counts that the row does not show. Sites that do so at the same time do it once.
  void Correct(const Amount& shown);

  // Idempotent, commutative and associative.
  void Join(const Tally& other);

 private:
  // What a part amounted to after so many changes.
  struct Step {
    uint64_t changes = 0;
    Decimal total;

    void Raise(const Step& other);
  };
  struct Part {
    Step now;
    Step cancelled;

    bool counts() const { return now.changes > cancelled.changes; }
  };

  void Reach(uint32_t part, const Amount& target);
  void DropStartsInBase();

  std::map<uint32_t, Part> parts_;
};

}  // namespace pgquorum::crdt

#include "base/pure.h"
