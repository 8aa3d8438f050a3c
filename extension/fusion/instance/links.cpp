#include "extension/fusion/instance/links.h"

#include <lz4.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/little_endian.h"
#include "base/runtime/listeners.h"
#include "cachefusion/wire/codec.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::size_t kMaxLinks = 2 * Roster::kMaxEntries;  // with those of strangers
constexpr uint64_t kHandshakeTicks = 60;
constexpr std::size_t kMaxDatagramBytes = kMaxPayloadBytes + 1024;
// Beyond it the connection is ended, and the session repeats what was not acknowledged.
constexpr std::size_t kMaxOutputBytes = std::size_t{256} << 20;
// Here and in the kernel. The rest waits in a SendQueue, where it can still be overtaken.
constexpr int kUnsentBytes = 128 << 10;
constexpr std::size_t kReadBytes = 16384;  // a TLS record
constexpr int kReadsPerTurn = 256;
constexpr uint32_t kCompressed = uint32_t{1} << 31;
constexpr std::size_t kLeastCompressedBytes = 512;

using Addresses = std::unique_ptr<addrinfo, decltype(&freeaddrinfo)>;

Addresses Resolve(const std::string& host, uint16_t port) {
  addrinfo hints = {};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const int failed = getaddrinfo(host.c_str(), std::to_string(port).c_str(), &hints, &found);
  return {failed == 0 ? found : nullptr, freeaddrinfo};
}

int NewSocket(const addrinfo& address) {
  return socket(address.ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

// Valid until the next call. Empty if it would not be shorter.
std::string_view Compress(std::string_view datagram) {
  static std::string room;
  room.resize(datagram.size());
  const auto size = static_cast<int>(datagram.size());
  return {room.data(), static_cast<std::size_t>(
                           LZ4_compress_default(datagram.data(), room.data(), size, size - 1))};
}

// Valid until the next call. Empty if the block is malformed.
std::string_view Decompress(std::string_view block) {
  static const auto room = std::make_unique_for_overwrite<char[]>(kMaxDatagramBytes);
  const int size = LZ4_decompress_safe(block.data(), room.get(), static_cast<int>(block.size()),
                                       static_cast<int>(kMaxDatagramBytes));
  return {room.get(), static_cast<std::size_t>(std::max(size, 0))};
}

void Enable(int fd, int level, int option) {
  const int on = 1;
  setsockopt(fd, level, option, &on, sizeof(on));
}

// After a call of OpenSSL that did not succeed: whether it may be repeated later.
bool MayRetry(SSL* ssl, int result, bool& wants_write) {
  const int error = SSL_get_error(ssl, result);
  ERR_clear_error();
  wants_write = wants_write || error == SSL_ERROR_WANT_WRITE;
  return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
}

}  // namespace

Links::~Links() {
  SetPeers(self_, {});
}

Status Links::Listen(const std::string& host, uint16_t port) {
  if (!listeners_.empty()) {
    return Status::Ok();
  }
  if (Status generated = key_.Generate(); !generated.ok()) {
    return generated;
  }
  Result<HostSockets> opened = ListenOnHost(host, port);
  port_taken_ = IsPortTaken(opened.status());
  if (!opened.ok()) {
    return Status::Error("08006", "could not listen for fusion instances on " + host + ", port " +
                                      std::to_string(port) + ": " + opened.status().message())
        .WithHint("Check pgquorum.fusion_address and pgquorum.fusion_port.");
  }
  listeners_ = std::move(opened.value().sockets);
  port_ = opened.value().port;
  return Status::Ok();
}

void Links::SetPeers(Incarnation self, std::vector<Peer> peers) {
  self_ = self;
  peers_ = std::move(peers);
  for (Link& link : links_) {
    const auto is_its = [&](const Peer& peer) { return peer.entry.key == link.key; };
    link.broken |=
        peers_.empty() || (link.peer && std::none_of(peers_.begin(), peers_.end(), is_its));
  }
  DropBroken();
}

bool Links::AllConnected() const {
  const auto open =
      std::count_if(links_.begin(), links_.end(), [](const Link& l) { return l.open; });
  return static_cast<std::size_t>(open) == peers_.size();
}

void Links::DropBroken() {
  std::erase_if(links_, [](const Link& link) {
    if (link.broken) {
      close(link.fd);
    }
    return link.broken;
  });
}

void Links::Add(int fd, const Peer* dialed) {
  SslPointer ssl = key_.NewConnection(fd, dialed == nullptr);
  if (!ssl || (dialed == nullptr && links_.size() >= kMaxLinks)) {
    close(fd);
    return;
  }
  Enable(fd, IPPROTO_TCP, TCP_NODELAY);
  setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kUnsentBytes, sizeof(kUnsentBytes));
  Link& link = links_.emplace_back(Link{fd, std::move(ssl)});
  if (dialed != nullptr) {
    link.peer = dialed->entry.instance;
    link.key = dialed->entry.key;
    link.wants_write = true;
  }
}

void Links::Dial(const Peer& peer) {
  const Addresses address = Resolve(peer.host, peer.entry.port);
  const int fd = address ? NewSocket(*address) : -1;
  if (fd >= 0 &&
      (connect(fd, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS)) {
    Add(fd, &peer);
  } else if (fd >= 0) {
    close(fd);
  }
}

void Links::Tick() {
  for (Link& link : links_) {
    link.broken |= !link.open && ++link.age_ticks > kHandshakeTicks;
  }
  DropBroken();
  for (const Peer& peer : peers_) {
    const auto is_its = [&](const Link& link) { return link.peer == peer.entry.instance; };
    if (peer.entry.incarnation < self_ && std::none_of(links_.begin(), links_.end(), is_its)) {
      Dial(peer);
    }
  }
}

void Links::Handshake(Link& link, const Handlers& handlers) {
  const int result = SSL_do_handshake(link.ssl.get());
  if (result != 1) {
    link.broken = !MayRetry(link.ssl.get(), result, link.wants_write);
    return;
  }
  const std::optional<KeyDigest> key = LifeKey::PeerDigest(link.ssl.get());
  const auto peer =
      std::find_if(peers_.begin(), peers_.end(), [&](const Peer& p) { return key == p.entry.key; });
  if (peer == peers_.end() || (link.peer && link.peer != peer->entry.instance)) {
    link.broken = true;  // a member that this roster does not have yet dials again
    return;
  }
  for (Link& other : links_) {
    other.broken |= other.open && other.peer == peer->entry.instance;
  }
  link.peer = peer->entry.instance;
  link.key = peer->entry.key;
  link.open = true;
  handlers.connected(link.peer);
}

void Links::Read(Link& link, const Handlers& handlers) {
  char buffer[kReadBytes];
  int reads = 0;
  do {
    const int got = SSL_read(link.ssl.get(), buffer, sizeof(buffer));
    if (got <= 0) {
      link.broken = !MayRetry(link.ssl.get(), got, link.wants_write);
      break;
    }
    link.input.append(buffer, static_cast<std::size_t>(got));
  } while (SSL_has_pending(link.ssl.get()) != 0 && ++reads < kReadsPerTurn);
  link.wants_write |= reads == kReadsPerTurn;  // so that the next Poll() returns at once
  std::string_view rest = link.input;
  while (rest.size() >= sizeof(uint32_t)) {
    const auto prefix = LoadLittleEndian<uint32_t>(rest.data());
    const std::size_t size = prefix & ~kCompressed;
    link.broken |= size > kMaxDatagramBytes;
    if (size > kMaxDatagramBytes || rest.size() - sizeof(uint32_t) < size) {
      break;
    }
    const std::string_view bytes = rest.substr(sizeof(uint32_t), size);
    handlers.received(link.peer, (prefix & kCompressed) != 0 ? Decompress(bytes) : bytes);
    rest.remove_prefix(sizeof(uint32_t) + size);
  }
  link.input.erase(0, link.input.size() - rest.size());
}

void Links::Write(Link& link) {
  while (link.written < link.output.size()) {
    std::size_t written = 0;
    const int result = SSL_write_ex(link.ssl.get(), link.output.data() + link.written,
                                    link.output.size() - link.written, &written);
    if (result != 1) {
      link.broken = !MayRetry(link.ssl.get(), result, link.wants_write);
      break;
    }
    link.written += written;
  }
  if (link.written * 2 >= link.output.size()) {
    link.output.erase(0, std::exchange(link.written, 0));
  }
}

std::size_t Links::Send(InstanceId to, std::string_view datagram) {
  const std::string_view block =
      compresses_ && datagram.size() >= kLeastCompressedBytes ? Compress(datagram) : "";
  const std::string_view bytes = block.empty() ? datagram : block;
  for (Link& link : links_) {
    if (link.open && !link.broken && link.peer == to) {
      char size[sizeof(uint32_t)];
      StoreLittleEndian(size,
                        static_cast<uint32_t>(bytes.size()) | (block.empty() ? 0 : kCompressed));
      link.output.append(size, sizeof(size)).append(bytes);
      link.broken = link.output.size() > kMaxOutputBytes;
    }
  }
  return bytes.size();
}

bool Links::IsCongested(InstanceId to) {
  return std::ranges::any_of(links_, [to](const Link& link) {
    return link.peer == to && !link.broken && link.output.size() - link.written >= kUnsentBytes;
  });
}

void Links::Flush() {
  for (Link& link : links_) {
    if (!link.broken && !link.output.empty()) {
      Write(link);
    }
  }
}

void Links::Poll(std::vector<pollfd>& others, int timeout_ms, const Handlers& handlers) {
  DropBroken();
  std::vector<pollfd> all;
  all.reserve(links_.size() + listeners_.size() + others.size());
  for (const Link& link : links_) {
    all.push_back({link.fd, static_cast<short>(POLLIN | (link.wants_write ? POLLOUT : 0)), 0});
  }
  for (const UniqueFd& listener : listeners_) {
    all.push_back({listener.get(), POLLIN, 0});
  }
  all.insert(all.end(), others.begin(), others.end());
  poll(all.data(), all.size(), timeout_ms);
  handlers.awoke();
  auto polled = all.begin();
  for (Link& link : links_) {
    if ((polled++)->revents == 0 || link.broken) {
      continue;
    }
    link.wants_write = false;
    if (!link.open) {
      Handshake(link, handlers);
    }
    if (link.open) {
      Read(link, handlers);
    }
  }
  for (const UniqueFd& listener : listeners_) {
    if ((polled++)->revents == 0) {
      continue;
    }
    if (const int fd = accept4(listener.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
        fd >= 0) {
      Add(fd, nullptr);
    }
  }
  std::copy(polled, all.end(), others.begin());
}

}  // namespace pgquorum::fusion::server
