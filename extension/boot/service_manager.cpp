#include "extension/boot/service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <string_view>

namespace pgquorum::boot {

void EndServiceNotifications() {
  constexpr char kVariable[] = "NOTIFY_SOCKET";
  constexpr std::string_view kReady = "READY=1";
  const char* value = std::getenv(kVariable);
  const std::string_view path = value == nullptr ? "" : value;
  sockaddr_un address = {};
  if (path.empty() || path.size() >= sizeof(address.sun_path)) {
    return;
  }
  address.sun_family = AF_UNIX;
  path.copy(address.sun_path, path.size());
  if (path.front() == '@') {
    address.sun_path[0] = '\0';  // the abstract namespace
  }
  const int fd = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return;
  }
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());
  // If this fails, PostgreSQL's own READY=1 is still needed to end the unit's start.
  if (::sendto(fd, kReady.data(), kReady.size(), MSG_NOSIGNAL,
               reinterpret_cast<const sockaddr*>(&address), length) >= 0) {
    ::unsetenv(kVariable);
  }
  ::close(fd);
}

}  // namespace pgquorum::boot
