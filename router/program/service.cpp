#include "router/program/service.h"

#include <cerrno>
#include <utility>

#include <sys/epoll.h>

#include "router/runtime/local_socket.h"

namespace pgquorum::router {
namespace {

constexpr int kAcceptsPerTurn = 32;
constexpr int64_t kRetireTimeoutMs = 60'000;
constexpr int64_t kOrphanTimeoutMs = 600'000;

DataNode OwnNode(const Options& options) {
  return {options.node_id, options.node_name, options.host, options.port};
}

}  // namespace

class RouterService::Acceptor final : public Watcher {
 public:
  Acceptor(EventLoop& loop, int fd, std::function<void(int)> accepted)
      : loop_(loop), fd_(fd), accepted_(std::move(accepted)) {
    Resume();
  }

  void OnEvents(uint32_t /*events*/) override {
    for (int i = 0; i < kAcceptsPerTurn; ++i) {
      const int fd = accept4(fd_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
      if (fd < 0) {
        // Out of descriptors, the loop would spin.
        watching_ = errno != EMFILE && errno != ENFILE;
        return watching_ ? void() : loop_.Watch(fd_, 0, *this);
      }
      accepted_(fd);
    }
  }

  void Resume() {
    if (!std::exchange(watching_, true)) {
      loop_.Watch(fd_, EPOLLIN, *this);
    }
  }

 private:
  EventLoop& loop_;
  int fd_;
  std::function<void(int)> accepted_;
  bool watching_ = false;
};

class RouterService::StatusCall final : public Receiver {
 public:
  StatusCall(RouterService& service, int fd)
      : service_(service), socket_(service.streams_.Adopt(fd, *this)) {}

  void OnReceived(std::string_view bytes) override {
    request_ += bytes;
    if (request_.ends_with('\n') || request_.size() > kWindowBytes) {
      request_.pop_back();
      socket_->Send(service_.Answer(request_));
      socket_.reset();
    }
  }
  void OnClosed(const std::string& /*reason*/) override { socket_.reset(); }
  bool done() const { return socket_ == nullptr; }

 private:
  RouterService& service_;
  std::unique_ptr<Socket> socket_;
  std::string request_;
};

RouterService::RouterService(const Options& options, int status_fd,
                             const std::atomic<bool>& orphaned)
    : options_(options),
      status_fd_(status_fd),
      orphaned_(orphaned),
      router_(network_, OwnNode(options)) {
  status_acceptor_ = std::make_unique<Acceptor>(loop_, status_fd, [this](int fd) {
    if (PeerIsOwnAccount(fd)) {
      status_calls_.emplace_back(*this, fd);
    } else {
      close(fd);
    }
  });
}

RouterService::~RouterService() = default;

std::string RouterService::Answer(std::string_view request) {
  if (!request.starts_with(kReplaceRequest)) {
    return Encode(router_.RowsOf(request));
  }
  if (request.substr(kReplaceRequest.size()) == options_.fingerprint) {
    return std::string(kSameRouter);
  }
  Retire();
  return "";
}

void RouterService::Retire() {
  if (retired_ms_ == 0) {
    retired_ms_ = loop_.now_ms();
    router_.Retire();
  }
}

void RouterService::Configure(const LocalConfig& config) {
  config_ = config;
  if (config.port == 0 && config.read_port == 0) {
    Retire();
  }
  Result<TlsContext> tls =
      config.tls.enabled ? LoadClientFacingTls(config.tls) : Result<TlsContext>(TlsContext());
  if (tls.ok()) {
    streams_.SetClientFacingTls(std::move(tls).value());
  } else {
    Log("the TLS settings were not taken over: " + tls.status().message());
  }
}

void RouterService::Listen(Port& port, uint16_t number, bool read_port) {
  if (port.number != number || port.hosts != config_->listen_addresses) {
    port.acceptors.clear();
    port.number = number;
    port.hosts = config_->listen_addresses;
    port.listeners =
        number == 0 ? nullptr
                    : std::make_unique<Listeners>(port.hosts, number, "clients",
                                                  "Check listen_addresses and the router's ports.");
  }
  if (port.listeners == nullptr) {
    return router_.SetPortTaken(read_port, false);
  }
  const Listeners::Progress progress = port.listeners->Open();
  router_.SetPortTaken(read_port, port.listeners->taken());
  for (const Status& problem : progress.problems) {
    Log(problem.message());
  }
  for (const int fd : progress.opened) {
    port.acceptors.emplace_back(loop_, fd, [this, read_port](int client) {
      router_.Accept(streams_.AdoptClient(client), read_port);
    });
  }
  for (Acceptor& acceptor : port.acceptors) {
    acceptor.Resume();
  }
}

// Only the own server can judge a login, so an orphan serves just the clients that it has.
void RouterService::FollowPostmaster() {
  if (!orphaned_) {
    return orphaned_ms_.reset();
  }
  router_.DropLogins();
  orphaned_ms_ = orphaned_ms_.value_or(loop_.now_ms());
  if (!router_.has_clients() || loop_.now_ms() - *orphaned_ms_ > kOrphanTimeoutMs) {
    Retire();
  }
}

void RouterService::Maintain() {
  FollowPostmaster();
  if (config_) {
    const bool serves = retired_ms_ == 0 && !orphaned_ms_ && router_.serves();
    Listen(port_, serves ? config_->port : 0, false);
    Listen(read_port_, serves ? config_->read_port : 0, true);
    router_.SetListening(serves && port_.acceptors.empty() == (config_->port == 0) &&
                         read_port_.acceptors.empty() == (config_->read_port == 0));
  }
  if (retired_ms_ == 0) {
    status_acceptor_->Resume();
  } else if (status_fd_ >= 0) {
    close(std::exchange(status_fd_, -1));
  }
  status_calls_.remove_if([](const StatusCall& call) { return call.done(); });
}

void RouterService::Run() {
  int64_t maintain_ms = 0;
  while (retired_ms_ == 0 ||
         (router_.has_clients() && loop_.now_ms() - retired_ms_ < kRetireTimeoutMs)) {
    loop_.Turn(kTickMs);
    if (loop_.now_ms() >= maintain_ms) {
      maintain_ms = loop_.now_ms() + kTickMs;
      Maintain();
    }
    do {
      router_.EndTurn();
      // At once: a client may connect right behind the reload.
      if (const std::optional<LocalConfig> config = router_.TakeConfig()) {
        Configure(*config);
      }
    } while (streams_.Flush());
    streams_.Collect();
  }
}

}  // namespace pgquorum::router
