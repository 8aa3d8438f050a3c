// The router's Platform on Linux.
#pragma once

#include <future>
#include <map>
#include <string>
#include <vector>

#include "router/program/options.h"
#include "router/program/stream.h"

namespace pgquorum::router {

// Never blocks: a name is looked up by a thread, and its last answer serves meanwhile.
class Resolver {
 public:
  // Empty until the first answer.
  const std::vector<Address>& Find(const std::string& host, uint16_t port, int64_t now_ms);

 private:
  struct Entry {
    std::vector<Address> addresses;
    std::future<std::vector<Address>> lookup;
    int64_t expires_ms = 0;
  };

  std::map<std::pair<std::string, uint16_t>, Entry> entries_;
};

class Network final : public Platform {
 public:
  Network(const Options& options, EventLoop& loop, Streams& streams)
      : options_(options), loop_(loop), streams_(streams) {}

  int64_t NowMs() const override { return loop_.now_ms(); }
  Crypto& crypto() override { return crypto_; }
  std::unique_ptr<Socket> Connect(const DataNode& node, Service service,
                                  Receiver& receiver) override;

 private:
  const Options& options_;
  EventLoop& loop_;
  Streams& streams_;
  OpenSslCrypto crypto_;
  Resolver resolver_;
};

}  // namespace pgquorum::router
