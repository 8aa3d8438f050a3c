#include "router/program/stream.h"

#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "router/wire.h"

namespace pgquorum::router {
namespace {

// How long a peer may take to read its last messages.
constexpr int64_t kLingerMs = 5000;
constexpr std::size_t kMaxLingering = 1024;
// No start-up packet is long enough to begin with this byte.
constexpr char kTlsHandshakeRecord = 0x16;

void SetOption(int fd, int level, int name, int value) {
  setsockopt(fd, level, name, &value, sizeof value);  // Unix sockets refuse those of TCP
}

void Tune(int fd, int keepalive_idle_s, int keepalive_interval_s) {
  SetOption(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  SetOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPIDLE, keepalive_idle_s);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPINTVL, keepalive_interval_s);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPCNT, 5);
}

}  // namespace

class Stream final : public Watcher {
 public:
  enum class Phase : uint8_t { kAwaitTlsAnswer, kHandshake, kOpen, kBroken, kClosed };
  class Handle;

  Stream(Streams& streams, int fd, Receiver* receiver, TlsSession tls = nullptr)
      : streams_(streams), fd_(fd), receiver_(receiver), tls_(std::move(tls)) {
    if (tls_ != nullptr) {
      phase_ = Phase::kAwaitTlsAnswer;
      clear_text_ = TlsRequest();
    }
    MarkDirty();
  }
  ~Stream() override { Shut(); }

  void OnEvents(uint32_t events) override;
  // `reason` is reported if there is no address.
  void Connect(std::vector<Address> addresses, const char* reason);
  void Flush();
  void AllowDirectTls() { may_start_tls_ = true; }
  // Reported at the next flush.
  void Break(std::string reason);
  // Whether it can be destroyed.
  bool Expire(bool now);

 private:
  void MarkDirty();
  void Receive();
  bool BeginServerTls();
  void DetectDirectTls();
  void Handshake();
  // Bytes moved; 0: not now, or broken.
  std::size_t Transfer(char* bytes, std::size_t size, bool writes, bool encrypted);
  void Shut();

  Streams& streams_;
  int fd_;
  Receiver* receiver_;
  TlsSession tls_;
  std::vector<Address> fallbacks_;  // until a connection has moved its first byte
  std::string clear_text_;          // goes before the handshake
  std::string output_;              // when broken, the reason
  int64_t released_ms_ = 0;
  uint32_t watched_ = UINT32_MAX;
  Phase phase_ = Phase::kOpen;
  bool reading_ = true;
  bool dirty_ = false;
  bool congested_ = false;
  bool handshake_writes_ = false;
  bool may_start_tls_ = false;  // a client that has sent nothing yet
  bool direct_tls_ = false;
};

class Stream::Handle final : public Socket {
 public:
  explicit Handle(std::unique_ptr<Stream> stream) : stream_(std::move(stream)) {}
  ~Handle() override {
    stream_->receiver_ = nullptr;
    stream_->released_ms_ = stream_->streams_.loop_.now_ms();
    stream_->reading_ = true;
    stream_->MarkDirty();
    stream_->streams_.closing_.push_back(std::move(stream_));
  }

  void SetReceiver(Receiver& receiver) override { stream_->receiver_ = &receiver; }
  bool congested() const override { return stream_->congested_; }

  void Send(std::string_view bytes) override {
    if (stream_->phase_ < Phase::kBroken) {
      stream_->output_.append(bytes);
      stream_->congested_ |= stream_->output_.size() > kMaxUnsentBytes;
      stream_->MarkDirty();
    }
  }

  void SetReading(bool reading) override {
    if (std::exchange(stream_->reading_, reading) != reading) {
      stream_->MarkDirty();
    }
  }

  bool AcceptTls() override {
    if (!stream_->BeginServerTls()) {
      return false;
    }
    stream_->clear_text_ = std::exchange(stream_->output_, "") + "S";
    return true;
  }

  PeerInfo Peer() const override {
    Address address{{}, sizeof address.bytes};
    auto* bytes = reinterpret_cast<sockaddr*>(&address.bytes);
    std::array<char, NI_MAXHOST> host{};
    std::array<char, NI_MAXSERV> port{};
    if (getpeername(stream_->fd_, bytes, &address.size) == 0) {
      getnameinfo(bytes, address.size, host.data(), host.size(), port.data(), port.size(),
                  NI_NUMERICHOST | NI_NUMERICSERV);
    }
    PeerInfo peer{host.data(), static_cast<uint16_t>(std::strtoul(port.data(), nullptr, 10))};
    if (stream_->tls_ != nullptr && stream_->phase_ == Phase::kOpen) {
      DescribePeer(stream_->tls_.get(), peer);
    }
    return peer;
  }

 private:
  std::unique_ptr<Stream> stream_;
};

void Stream::MarkDirty() {
  if (!std::exchange(dirty_, true)) {
    streams_.dirty_.push_back(this);
  }
}

void Stream::Shut() {
  tls_.reset();
  if (fd_ >= 0) {
    close(std::exchange(fd_, -1));
  }
}

void Stream::Connect(std::vector<Address> addresses, const char* reason) {
  while (!addresses.empty()) {
    const Address address = addresses.front();
    addresses.erase(addresses.begin());
    const int fd = socket(address.bytes.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd_ >= 0) {
      close(fd_);
    }
    fd_ = fd;
    if (fd >= 0 &&
        (connect(fd, reinterpret_cast<const sockaddr*>(&address.bytes), address.size) == 0 ||
         errno == EINPROGRESS)) {
      Tune(fd, 5, 2);
      fallbacks_ = std::move(addresses);
      watched_ = UINT32_MAX;
      return MarkDirty();
    }
    reason = std::strerror(errno);
  }
  Break(reason);
}

void Stream::Break(std::string reason) {
  if (phase_ < Phase::kBroken) {
    phase_ = Phase::kBroken;
    output_ = std::move(reason);
    Shut();
    MarkDirty();
  }
}

bool Stream::Expire(bool now) {
  return !dirty_ && (now || fd_ < 0 || streams_.loop_.now_ms() - released_ms_ > kLingerMs);
}

std::size_t Stream::Transfer(char* bytes, std::size_t size, bool writes, bool encrypted) {
  if (encrypted) {
    std::size_t moved = 0;
    const int result = writes ? SSL_write_ex(tls_.get(), bytes, size, &moved)
                              : SSL_read_ex(tls_.get(), bytes, size, &moved);
    const int error = result == 1 ? SSL_ERROR_NONE : SSL_get_error(tls_.get(), result);
    if (error != SSL_ERROR_NONE && error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE) {
      Break(LastTlsError());
    }
    return moved;
  }
  const ssize_t moved = writes ? send(fd_, bytes, size, MSG_NOSIGNAL) : recv(fd_, bytes, size, 0);
  if (moved > 0) {
    fallbacks_.clear();
    may_start_tls_ = false;
    return static_cast<std::size_t>(moved);
  }
  if (moved == 0 || (errno != EAGAIN && errno != EINTR)) {
    Connect(std::move(fallbacks_), moved == 0 ? "the connection was closed" : std::strerror(errno));
  }
  return 0;
}

bool Stream::BeginServerTls() {
  SSL_CTX* context = streams_.client_tls_.get();
  tls_.reset(context == nullptr ? nullptr : SSL_new(context));
  if (tls_ == nullptr) {
    return false;
  }
  SSL_set_accept_state(tls_.get());
  phase_ = Phase::kHandshake;
  MarkDirty();
  return true;
}

// With sslnegotiation=direct, the client begins the handshake without asking.
void Stream::DetectDirectTls() {
  char first = 0;
  if (recv(fd_, &first, 1, MSG_PEEK) == 1) {
    may_start_tls_ = false;
    direct_tls_ = first == kTlsHandshakeRecord && BeginServerTls();
  }
}

void Stream::Handshake() {
  if (SSL_get_fd(tls_.get()) < 0) {
    SSL_set_fd(tls_.get(), fd_);
  }
  const int error = SSL_get_error(tls_.get(), SSL_do_handshake(tls_.get()));
  handshake_writes_ = error == SSL_ERROR_WANT_WRITE;
  if (error == SSL_ERROR_NONE && direct_tls_ && !NegotiatedAlpn(tls_.get())) {
    Break("direct TLS without ALPN");  // the client may mean another service with this certificate
  } else if (error == SSL_ERROR_NONE) {
    phase_ = Phase::kOpen;
  } else if (error != SSL_ERROR_WANT_READ && !handshake_writes_) {
    Break("TLS handshake failed: " + LastTlsError());
  }
  MarkDirty();
}

// OpenSSL reads ahead, and epoll does not know what it holds.
void Stream::Receive() {
  static std::array<char, kWindowBytes> buffer;
  std::size_t size = 0;
  do {
    size = Transfer(buffer.data(), buffer.size(), false, tls_ != nullptr);
    if (size != 0 && receiver_ != nullptr) {
      receiver_->OnReceived({buffer.data(), size});
    }
  } while (size != 0 && phase_ == Phase::kOpen && tls_ != nullptr &&
           SSL_has_pending(tls_.get()) == 1);
}

void Stream::OnEvents(uint32_t events) {
  if ((events & EPOLLOUT) != 0) {
    MarkDirty();
  }
  if (phase_ == Phase::kAwaitTlsAnswer && events != EPOLLOUT) {
    char answer = 0;
    if (Transfer(&answer, 1, false, false) == 1) {
      if (answer == 'S') {
        phase_ = Phase::kHandshake;
      } else {
        Break("the server refuses TLS");
      }
    }
  }
  if (may_start_tls_ && phase_ == Phase::kOpen && events != EPOLLOUT) {
    DetectDirectTls();
  }
  if (phase_ == Phase::kHandshake && clear_text_.empty()) {
    Handshake();
  }
  if (phase_ == Phase::kOpen && events != EPOLLOUT) {
    Receive();
  }
}

void Stream::Flush() {
  if (phase_ < Phase::kBroken && !clear_text_.empty()) {
    clear_text_.erase(0, Transfer(clear_text_.data(), clear_text_.size(), true, false));
  }
  std::size_t sent = 0;
  for (std::size_t part = 1; phase_ == Phase::kOpen && sent < output_.size() && part != 0;) {
    part = Transfer(output_.data() + sent, output_.size() - sent, true, tls_ != nullptr);
    sent += part;
  }
  dirty_ = false;
  if (phase_ == Phase::kBroken) {
    phase_ = Phase::kClosed;
    return receiver_ == nullptr ? void() : receiver_->OnClosed(output_);
  }
  if (phase_ == Phase::kClosed) {
    return;
  }
  if (output_.erase(0, sent).empty() && output_.capacity() > kKeptBufferBytes) {
    output_.shrink_to_fit();
  }
  if (released_ms_ != 0 && (output_.empty() || phase_ != Phase::kOpen)) {
    if (tls_ != nullptr && phase_ == Phase::kOpen && SSL_shutdown(tls_.get()) < 0) {
      ERR_clear_error();
    }
    phase_ = Phase::kClosed;
    return Shut();
  }
  const bool writes =
      !clear_text_.empty() || (phase_ == Phase::kOpen ? !output_.empty() : handshake_writes_);
  const uint32_t events = (reading_ ? EPOLLIN : 0U) | (writes ? EPOLLOUT : 0U);
  if (std::exchange(watched_, events) != events) {
    streams_.loop_.Watch(fd_, events, *this);
  }
  if (output_.empty() && std::exchange(congested_, false) && receiver_ != nullptr) {
    receiver_->OnDrained();
  }
}

Streams::Streams(EventLoop& loop) : loop_(loop) {}
Streams::~Streams() = default;

std::unique_ptr<Socket> Streams::Adopt(int fd, Receiver& receiver) {
  return std::make_unique<Stream::Handle>(std::make_unique<Stream>(*this, fd, &receiver));
}

std::unique_ptr<Socket> Streams::AdoptClient(int fd) {
  Tune(fd, 60, 10);
  auto stream = std::make_unique<Stream>(*this, fd, nullptr);
  stream->AllowDirectTls();
  return std::make_unique<Stream::Handle>(std::move(stream));
}

std::unique_ptr<Socket> Streams::Connect(std::vector<Address> addresses, TlsSession tls,
                                         Receiver& receiver) {
  auto stream = std::make_unique<Stream>(*this, -1, &receiver, std::move(tls));
  stream->Connect(std::move(addresses), "the host name is not resolved");
  return std::make_unique<Stream::Handle>(std::move(stream));
}

std::unique_ptr<Socket> Streams::Failed(const std::string& reason, Receiver& receiver) {
  auto stream = std::make_unique<Stream>(*this, -1, &receiver);
  stream->Break(reason);
  return std::make_unique<Stream::Handle>(std::move(stream));
}

bool Streams::Flush() {
  flushing_.clear();
  flushing_.swap(dirty_);
  for (Stream* stream : flushing_) {
    stream->Flush();
  }
  return !flushing_.empty();
}

void Streams::Collect() {
  for (auto stream = closing_.begin(); stream != closing_.end();) {
    stream = (*stream)->Expire(closing_.size() > kMaxLingering) ? closing_.erase(stream) : ++stream;
  }
}

}  // namespace pgquorum::router
