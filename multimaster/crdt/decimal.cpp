#include "multimaster/crdt/decimal.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::crdt {
namespace {

void TrimZeros(std::string& digits) {
  digits.erase(digits.find_last_not_of('0') + 1);
}

}  // namespace

std::optional<Decimal> Decimal::Parse(std::string_view text) {
  Decimal number;
  std::string_view rest = text.substr(text.starts_with('-') ? 1 : 0);
  std::size_t point = rest.find('.');
  number.digits_ = rest;
  if (point != std::string_view::npos) {
    number.scale_ = rest.size() - point - 1;
    number.digits_.erase(point, 1);
  }
  if (number.digits_.find_first_not_of("0123456789") != std::string::npos) {
    return std::nullopt;
  }
  std::reverse(number.digits_.begin(), number.digits_.end());
  TrimZeros(number.digits_);
  number.negative_ = text.starts_with('-') && !number.IsZero();
  return number.ToString() == text ? std::optional(std::move(number)) : std::nullopt;
}

std::string Decimal::ToString() const {
  std::string text = digits_;
  text.resize(std::max(text.size(), scale_ + 1), '0');
  if (scale_ > 0) {
    text.insert(scale_, 1, '.');
  }
  if (negative_) {
    text.push_back('-');
  }
  std::reverse(text.begin(), text.end());
  return text;
}

Decimal Decimal::operator+(const Decimal& other) const {
  std::size_t scale = std::max(scale_, other.scale_);
  std::string larger = std::string(scale - scale_, '0') + digits_;
  std::string smaller = std::string(scale - other.scale_, '0') + other.digits_;
  std::size_t size = std::max(larger.size(), smaller.size()) + 1;  // with room for a carry
  larger.resize(size, '0');
  smaller.resize(size, '0');
  bool negative = negative_;
  if (std::lexicographical_compare(larger.rbegin(), larger.rend(), smaller.rbegin(),
                                   smaller.rend())) {
    std::swap(larger, smaller);
    negative = other.negative_;
  }
  int sign = negative_ == other.negative_ ? 1 : -1;
  int carry = 0;
  for (std::size_t i = 0; i < size; ++i) {
    int digit = (larger[i] - '0') + sign * (smaller[i] - '0') + carry;
    carry = digit < 0 ? -1 : digit / 10;
    larger[i] = static_cast<char>('0' + digit - 10 * carry);
  }
  Decimal sum;
  sum.digits_ = std::move(larger);
  TrimZeros(sum.digits_);
  sum.scale_ = scale;
  sum.negative_ = negative && !sum.IsZero();
  return sum;
}

Decimal Decimal::operator-(const Decimal& other) const {
  Decimal opposite = other;
  opposite.negative_ = !other.negative_ && !other.IsZero();
  return *this + opposite;
}

bool Decimal::IsBelow(int64_t exponent) const {
  return IsZero() ||
         static_cast<int64_t>(digits_.size()) - static_cast<int64_t>(scale_) <= exponent;
}

}  // namespace pgquorum::crdt
