// Exact decimal numbers of any size, as integer and numeric columns print them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace pgquorum::crdt {

class Decimal {
 public:
  // Takes exactly what ToString writes, such as "0", "-12" and "0.50".
  static std::optional<Decimal> Parse(std::string_view text);
  std::string ToString() const;

  // The result has the larger of the two scales.
  Decimal operator+(const Decimal& other) const;
  Decimal operator-(const Decimal& other) const;

  bool IsZero() const { return digits_.empty(); }
  // Whether its absolute value is below 10 to the power of `exponent`.
  bool IsBelow(int64_t exponent) const;

 private:
  bool negative_ = false;  // never of zero
  std::string digits_;     // lowest first, without the point and without leading zeros
  std::size_t scale_ = 0;  // digits after the point
};

}  // namespace pgquorum::crdt

#include "base/pure.h"
