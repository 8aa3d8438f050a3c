// Unix sockets between a router and the processes of its own server.
#pragma once

#include <array>
#include <cerrno>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

namespace pgquorum::router {

// Returns its size. A path that begins with @ is in the abstract namespace, as in PostgreSQL.
inline socklen_t UnixAddress(std::string_view path, sockaddr_un& address) {
  address = {};
  address.sun_family = AF_UNIX;
  const std::size_t length = path.copy(address.sun_path, sizeof address.sun_path - 1);
  if (path.starts_with('@')) {
    address.sun_path[0] = '\0';
  }
  return static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length);
}

inline bool PeerIsOwnAccount(int fd) {
  ucred peer{};
  socklen_t size = sizeof peer;
  return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.uid == geteuid();
}

// Sends one line to a router's status socket and reads the answer. Each step blocks for at most two
// seconds. Without a value, errno says why; it is ECONNREFUSED if no router runs.
inline std::optional<std::string> AskRouter(std::string_view socket_name, std::string_view line) {
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const timeval timeout{2, 0};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  sockaddr_un address{};
  const socklen_t size = UnixAddress(socket_name, address);
  const std::string request = std::string(line) + '\n';
  errno = EACCES;
  ssize_t moved =
      connect(fd, reinterpret_cast<const sockaddr*>(&address), size) == 0 && PeerIsOwnAccount(fd)
          ? send(fd, request.data(), request.size(), MSG_NOSIGNAL)
          : -1;
  std::string answer;
  for (std::array<char, 16'384> buffer{}; moved > 0 || (moved < 0 && errno == EINTR);) {
    moved = recv(fd, buffer.data(), buffer.size(), 0);
    answer.append(buffer.data(), moved > 0 ? static_cast<std::size_t>(moved) : 0);
  }
  const int error = errno;
  close(fd);
  errno = error;
  return moved == 0 ? std::optional(std::move(answer)) : std::nullopt;
}

}  // namespace pgquorum::router
