#include "cluster/identity/start_guard.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <string_view>

#include "base/storage/files.h"

namespace pgquorum::boot {

namespace {

constexpr std::string_view kSignalText = "Written by pgquorum: a member starts as a standby.\n";

}  // namespace

Status WriteStandbySignal(const std::string& data_directory) {
  const std::string path = data_directory + "/" + kStandbySignalFile;
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) {
    return errno == EEXIST ? Status::Ok()
                           : Status::Error("58030", "could not create file \"" + path +
                                                        "\": " + identity::ErrnoText(errno));
  }
  // On a full disk the file stays empty, and works all the same.
  [[maybe_unused]] const ssize_t written = ::write(fd, kSignalText.data(), kSignalText.size());
  ::close(fd);
  return Status::Ok();
}

bool HasOwnStandbySignal(const std::string& data_directory) {
  const Result<std::string> text = identity::ReadFile(data_directory + "/" + kStandbySignalFile);
  return text.ok() && text.value() == kSignalText;
}

}  // namespace pgquorum::boot

#include "base/pure.h"
