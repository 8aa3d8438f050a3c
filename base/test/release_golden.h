// Golden files that releases wrote (tap/compat/README.md). Each is in the folder of the first
// release that has its format, and tests name it without that folder.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <cstdlib>
#include <fstream>
#include <string>

#include "base/status.h"
#include "base/test/golden.h"

namespace pgquorum {

inline constexpr std::array kReleaseFolders = {
    "tap/compat/0.1.0/formats/", "tap/compat/0.2.0/formats/", "tap/compat/0.3.0/formats/"};

// A file that no release has belongs to the last one.
inline std::string ReleasePath(const std::string& name) {
  for (const char* folder : kReleaseFolders) {
    if (std::ifstream(PGQUORUM_SOURCE_DIR "/" + (folder + name))) {
      return folder + name;
    }
  }
  return kReleaseFolders.back() + name;
}

// The release's file. A missing one gets the bytes `written` under COMPAT_WRITE_GOLDEN, which is
// set only when the tests are linked with the last release's libraries.
inline std::string ReleaseBytes(const std::string& name, const std::string& written) {
  const std::string path = ReleasePath(name);
  const std::string absolute = PGQUORUM_SOURCE_DIR "/" + path;
  if (std::getenv("COMPAT_WRITE_GOLDEN") != nullptr && !std::ifstream(absolute)) {
    std::ofstream(absolute, std::ios::binary) << written;
  }
  return GoldenFile(path);
}

// Returns the release's file, and expects `written` to equal it: an older node must be able to
// read what this version writes.
inline std::string ExpectReleaseBytes(const std::string& name, const std::string& written) {
  std::string bytes = ReleaseBytes(name, written);
  EXPECT_TRUE(bytes == written) << name << " has changed: it needs a new version, and both readers";
  return bytes;
}

// Both directions: `value` is written as in the release's file, and the file is read as `value`.
template <typename T, typename Decode>
void ExpectReleaseFormat(const std::string& name, const T& value, const std::string& written,
                         Decode decode) {
  const std::string bytes = ExpectReleaseBytes(name, written);
  const Result<T> read = decode(bytes);
  ASSERT_TRUE(read.ok()) << name << ": " << read.status().ToString();
  EXPECT_TRUE(read.value() == value) << name;
}

// The same for a type without operator==: what is read is written as the same bytes again. `decode`
// returns a Result or an optional.
template <typename T, typename Encode, typename Decode>
void ExpectReleaseCodec(const std::string& name, const T& value, Encode encode, Decode decode) {
  const std::string bytes = ExpectReleaseBytes(name, encode(value));
  const auto read = decode(bytes);
  if constexpr (requires { read.ok(); }) {
    ASSERT_TRUE(read.ok()) << name << ": " << read.status().ToString();
  } else {
    ASSERT_TRUE(read.has_value()) << name;
  }
  EXPECT_TRUE(encode(read.value()) == bytes) << name << " is not read whole";
}

}  // namespace pgquorum
