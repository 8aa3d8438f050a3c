// Compares the router's messages with a release's golden files.
#pragma once

#include <string>

#include "base/test/release_golden.h"
#include "router/control.h"

namespace pgquorum::router::release {

template <typename T>
void ExpectValue(const std::string& name, const T& value) {
  ExpectReleaseCodec("router_" + name + ".bin", value, Encode<T>, Decode<T>);
}

template <typename T>
void ExpectMessage(const std::string& name, Topic topic, const T& value) {
  ExpectReleaseCodec(
      "router_" + name + ".bin", value, [topic](const T& v) { return ControlBody(topic, v); },
      [](std::string_view body) { return Decode<T>(body.substr(1)); });
}

}  // namespace pgquorum::router::release
