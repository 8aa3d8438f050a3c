#include "cluster/identity/copy_check.h"

#include <filesystem>

#include "base/storage/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/mark.h"

namespace pgquorum::boot {

namespace {

uint64_t StartsOf(const std::string& data_directory) {
  const auto starts =
      identity::Load<identity::Starts>(data_directory + "/" + identity::kStartsFile);
  return starts.ok() ? starts.value().count : 0;
}

// Release 0.1.0 recorded no path, but a state directory's default name contains it. A directory
// there that was started less often is what a move has left behind.
std::optional<std::string> GuessOriginal(const std::string& state_directory,
                                         const std::string& data_directory) {
  const std::string guess = std::filesystem::path(state_directory).replace_extension().string();
  const auto marker = identity::Load<identity::Marker>(guess + "/" + identity::kMarkerFile);
  if (marker.ok() && marker.value().state_directory == state_directory &&
      StartsOf(guess) >= StartsOf(data_directory)) {
    return guess;
  }
  return std::nullopt;
}

}  // namespace

std::optional<std::string> FindOriginal(const std::string& state_directory,
                                        const std::string& data_directory) {
  const Result<std::string> recorded =
      identity::ReadFile(state_directory + "/" + kDataDirectoryFile);
  std::optional<std::string> original =
      recorded.ok() ? recorded.value() : GuessOriginal(state_directory, data_directory);
  std::error_code error;
  if (!original || std::filesystem::equivalent(*original, data_directory, error)) {
    return std::nullopt;
  }
  const bool is_copy = identity::FileExists(*original + "/" + identity::kMarkerFile) ||
                       identity::FileExists(data_directory + "/backup_label");
  return is_copy ? original : std::nullopt;
}

Status RecordDataDirectory(const std::string& state_directory, const std::string& data_directory) {
  const std::string file = state_directory + "/" + kDataDirectoryFile;
  const Result<std::string> recorded = identity::ReadFile(file);
  return recorded.ok() && recorded.value() == data_directory
             ? Status::Ok()
             : identity::WriteFileDurably(file, data_directory);
}

}  // namespace pgquorum::boot

#include "base/pure.h"
