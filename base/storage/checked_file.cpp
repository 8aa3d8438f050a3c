#include "base/storage/checked_file.h"

#include <algorithm>
#include <array>
#include <cstdio>

#include "base/crc32c.h"
#include "base/storage/files.h"

#include "base/pure.h"

namespace pgquorum::identity {
namespace {

constexpr std::string_view kChecksumKey = "crc32c ";
constexpr std::size_t kChecksumLineBytes = kChecksumKey.size() + 9;

std::string ChecksumLine(std::string_view content) {
  std::array<char, 10> digits = {};
  (void)std::snprintf(digits.data(), digits.size(), "%08x\n", Crc32c(content));
  return std::string(kChecksumKey) + digits.data();
}

}  // namespace

std::string WithChecksum(std::string_view content) {
  return ChecksumLine(content).append(content);
}

Result<std::string> ReadCheckedFile(const std::string& path, std::size_t max_bytes) {
  const Result<std::string> read = ReadFile(path, max_bytes);
  if (!read.ok()) {
    return read.status();
  }
  const std::string& bytes = read.value();
  std::string content = bytes.substr(std::min(bytes.size(), kChecksumLineBytes));
  if (bytes.starts_with(ChecksumLine(content))) {
    return content;
  }
  // Either half of the line gives it away, and so does a file that is cut within it.
  const std::string_view start = std::string_view(bytes).substr(0, kChecksumKey.size());
  if (kChecksumKey.starts_with(start) ||
      bytes.substr(start.size()).starts_with(ChecksumLine(content).substr(start.size()))) {
    return Status::Error("XX001", "file \"" + path + "\" is damaged");
  }
  return bytes;
}

}  // namespace pgquorum::identity
