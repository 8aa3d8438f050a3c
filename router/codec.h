// Byte coding of the structs of control.h. Each lists its members once, in Fields().
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <vector>

#include "base/bytes.h"
#include "base/status.h"

namespace pgquorum::router {

// A last field that an earlier release neither writes nor reads. Without a value it has no bytes.
template <typename T>
struct Appended : std::optional<T> {
  using std::optional<T>::optional;
  using IsAppended = void;
  bool operator==(const Appended&) const = default;
};

namespace codec {

template <typename T>
void Put(ByteWriter& out, const T& value) {
  if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
    out.U64(static_cast<uint64_t>(value));
  } else if constexpr (std::is_same_v<T, std::string>) {
    out.Bytes(value);
  } else if constexpr (std::is_same_v<T, Status>) {
    for (const std::string* text :
         {&value.sqlstate(), &value.message(), &value.detail(), &value.hint()}) {
      out.Bytes(*text);
    }
  } else if constexpr (requires { typename T::IsAppended; }) {
    if (value) {
      Put(out, *value);
    }
  } else if constexpr (requires { value.has_value(); }) {
    out.Bool(value.has_value());
    Put(out, value.value_or(typename T::value_type()));
  } else if constexpr (requires { value.begin(); }) {
    out.U32(static_cast<uint32_t>(value.size()));
    for (const auto& element : value) {
      Put(out, element);
    }
  } else {
    std::apply([&out](const auto&... field) { (Put(out, field), ...); }, T::Fields(value));
  }
}

// Enums have a fixed underlying type, so any number is a value; readers treat unknown ones safely.
template <typename T>
void Get(ByteReader& in, T& value) {
  if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
    value = static_cast<T>(in.U64());
  } else if constexpr (std::is_same_v<T, std::string>) {
    value = in.Bytes(in.remaining());
  } else if constexpr (std::is_same_v<T, Status>) {
    std::string texts[4];
    for (std::string& text : texts) {
      Get(in, text);
    }
    if (texts[0].size() == 5) {
      value = Status::Error(texts[0], texts[1]).WithDetail(texts[2]).WithHint(texts[3]);
    } else if (!texts[0].empty()) {
      in.Fail();
    }
  } else if constexpr (requires { typename T::IsAppended; }) {
    if (in.remaining() != 0) {
      Get(in, value.emplace());
    }
  } else if constexpr (requires { value.has_value(); }) {
    const bool present = in.Bool();
    Get(in, value.emplace());
    value = present ? value : std::nullopt;
  } else if constexpr (requires { value.begin(); }) {
    value.resize(in.Count(in.remaining(), 4));
    for (auto& element : value) {
      Get(in, element);
    }
  } else {
    std::apply([&in](auto&... field) { (Get(in, field), ...); }, T::Fields(value));
  }
}

}  // namespace codec

template <typename T>
std::string Encode(const T& value) {
  ByteWriter out;
  codec::Put(out, value);
  return std::move(out).Take();
}

// Bytes behind the last field are ignored, so that a later release can add fields.
template <typename T>
std::optional<T> Decode(std::string_view bytes) {
  ByteReader in(bytes);
  T value{};
  codec::Get(in, value);
  return in.ok() ? std::optional<T>(std::move(value)) : std::nullopt;
}

}  // namespace pgquorum::router

#include "base/pure.h"
