// Hexadecimal and Base64 (RFC 4648).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace pgquorum {
namespace text_codes {

inline constexpr std::string_view kHexDigits = "0123456789abcdef";
inline constexpr std::string_view kBase64Digits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
inline constexpr std::string_view kBase64UrlDigits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

// Each digit stands for `width` bits.
inline std::string ToDigits(std::string_view bytes, std::string_view digits, unsigned width) {
  std::string text;
  uint32_t bits = 0;
  unsigned count = 0;
  for (const char byte : bytes) {
    bits = bits << 8 | static_cast<uint8_t>(byte);
    for (count += 8; count >= width; count -= width) {
      text += digits[(bits >> (count - width)) % digits.size()];
    }
  }
  return count == 0 ? text : text + digits[(bits << (width - count)) % digits.size()];
}

inline std::optional<std::string> FromDigits(std::string_view text, std::string_view digits,
                                             unsigned width) {
  std::string bytes;
  uint32_t bits = 0;
  unsigned count = 0;
  for (const char digit : text) {
    const std::size_t value = digits.find(digit);
    if (value == std::string_view::npos) {
      return std::nullopt;
    }
    bits = bits << width | static_cast<uint32_t>(value);
    count += width;
    if (count >= 8) {
      count -= 8;
      bytes += static_cast<char>(bits >> count);
    }
  }
  return count < width ? std::optional(std::move(bytes)) : std::nullopt;
}

}  // namespace text_codes

inline std::string ToHex(std::string_view bytes) {
  return text_codes::ToDigits(bytes, text_codes::kHexDigits, 4);
}

// Lower case only.
inline std::optional<std::string> FromHex(std::string_view text) {
  return text_codes::FromDigits(text, text_codes::kHexDigits, 4);
}

inline std::string ToBase64(std::string_view bytes) {
  std::string text = text_codes::ToDigits(bytes, text_codes::kBase64Digits, 6);
  return text.append((4 - text.size() % 4) % 4, '=');
}

// Only with its padding, and without white space.
inline std::optional<std::string> FromBase64(std::string_view text) {
  const std::string_view digits = text.substr(0, text.find_last_not_of('=') + 1);
  if (text.size() % 4 != 0 || text.size() - digits.size() > 2) {
    return std::nullopt;
  }
  return text_codes::FromDigits(digits, text_codes::kBase64Digits, 6);
}

// The alphabet for URLs and file names, without padding.
inline std::string ToBase64Url(std::string_view bytes) {
  return text_codes::ToDigits(bytes, text_codes::kBase64UrlDigits, 6);
}

inline std::optional<std::string> FromBase64Url(std::string_view text) {
  return text_codes::FromDigits(text, text_codes::kBase64UrlDigits, 6);
}

}  // namespace pgquorum

#include "base/pure.h"
