// Golden files that release 0.1.0 wrote (compat/README.md).
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <string>

#include "base/status.h"
#include "base/test/golden.h"

namespace pgquorum {

inline constexpr const char* kReleaseFolder = "compat/0.1.0/formats/";
// Set only when the tests are linked with the release's libraries.
inline constexpr const char* kWriteReleaseFiles = "COMPAT_WRITE_GOLDEN";

inline bool WritesReleaseFiles() {
  return std::getenv(kWriteReleaseFiles) != nullptr;
}

inline std::string ReleaseBytes(const std::string& name) {
  return GoldenFile(kReleaseFolder + name);
}

// Returns the release's file, and expects `written` to equal it: an older node must be able to
// read what this version writes.
inline std::string ExpectReleaseBytes(const std::string& name, const std::string& written) {
  SCOPED_TRACE(name);
  ExpectGolden(kReleaseFolder + name, written, kWriteReleaseFiles);
  return ReleaseBytes(name);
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

}  // namespace pgquorum
