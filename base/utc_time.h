// Calendar times in UTC, for code that has no clock and no locale.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <string>

namespace pgquorum {

struct UtcTime {
  // Limited to the years 1970 to 9999.
  explicit UtcTime(int64_t unix_us) {
    constexpr int64_t kLastUs = 253'402'300'799'999'999;
    unix_us = std::clamp<int64_t>(unix_us, 0, kLastUs);
    const int64_t seconds = unix_us / 1'000'000;
    microsecond = static_cast<int>(unix_us % 1'000'000);
    second = static_cast<int>(seconds % 60);
    minute = static_cast<int>(seconds / 60 % 60);
    hour = static_cast<int>(seconds / 3600 % 24);
    for (day += static_cast<int>(seconds / 86'400); day > DaysInMonth();) {
      day -= DaysInMonth();
      year += month / 12;
      month = month % 12 + 1;
    }
  }

  // As in "2001-02-03 04:05:06.000007".
  std::string Text() const {
    std::array<char, 96> text = {};
    (void)snprintf(text.data(), text.size(), "%d-%02d-%02d %02d:%02d:%02d.%06d", year, month, day,
                   hour, minute, second, microsecond);
    return text.data();
  }

  int year = 1970;
  int month = 1;
  int day = 1;
  int hour = 0;
  int minute = 0;
  int second = 0;
  int microsecond = 0;

 private:
  int DaysInMonth() const {
    const bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return std::array{31, leap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}.at(
        static_cast<std::size_t>(month - 1));
  }
};

}  // namespace pgquorum

#include "base/pure.h"
