// Sends its input through a socket to the real server, parser and routes included. Small bytes
// stand for pieces of requests, so that even a plain sample gets past the request line.
#include <array>
#include <string>

#include <sys/socket.h>
#include <unistd.h>

#include "bgworkers/gateway/http_server.h"
#include "monitoring/http/test/fixture.h"

namespace {

using namespace pgquorum;

constexpr std::string_view kStarts[] = {
    "GET /replica?", "HEAD /readiness?", "OPTIONS /sync?", "GET /status.json?",
    "POST /?",       "GET /cluster?",    "GET /history?",  "",
};
constexpr std::string_view kPieces[] = {
    "lag=",
    "1",
    "&tag_",
    "%",
    "MB",
    "=",
    ".",
    "&mode=write",
    "\r\n",
    " HTTP/1.1\r\nHost: x\r\n",
    "\r\n\r\nGET /health",
    "Content-Length: ",
    "Transfer-Encoding: chunked",
    "Cookie: ",
    "%ff%00",
};

class Routes final : public gateway::HttpServer::Handler {
 public:
  // Every other request waits once.
  bool Prepare(const http::Request& /*request*/, int64_t /*received*/) override {
    return ++calls_ % 3 != 0;
  }

  http::Response Respond(const http::Request& request) override {
    http::Response response =
        http::Respond(request, {node_, views_, counters, [] { return std::string(); }});
    // A standby never passes for the primary, and users' text cannot break out of a JSON string.
    PGQUORUM_CHECK(response.code != 200 || http::KnownPath(request.path) != "/");
    PGQUORUM_CHECK(std::string_view(response.content_type) != "application/json" ||
                   response.body.find('\n') + 1 == response.body.size());
    return response;
  }

  http::Counters counters;

 private:
  const http::Node node_ = http::test::Standby();
  const http::ViewCache views_{nullptr};
  int calls_ = 0;
};

std::string Expand(const uint8_t* bytes, std::size_t size) {
  std::string text(size == 0 ? "" : kStarts[bytes[0] % std::size(kStarts)]);
  for (std::size_t i = 1; i < size; ++i) {
    text += bytes[i] < std::size(kPieces) ? std::string(kPieces[bytes[i]])
                                          : std::string(1, static_cast<char>(bytes[i]));
  }
  return size % 4 == 0 ? text : text + " HTTP/1.1\r\nHost: x\r\n\r\n";
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  static Routes routes;
  static const auto server = gateway::HttpServer::Start(routes, routes.counters, nullptr).value();
  static int64_t now = 1;
  std::array<int, 2> ends{};
  PGQUORUM_CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
  server->Add(ends[0], now);
  const std::string request = Expand(bytes, size);
  (void)send(ends[1], request.data(), request.size(), MSG_NOSIGNAL);
  // Whatever was sent, the timeout ends the connection.
  std::array<char, 65536> answer{};
  bool ended = false;
  for (int turn = 0; turn < 100'000 && !ended; ++turn) {
    server->ResumeWaiting();
    now += turn < 8 ? 1 : http::kClientTimeoutNs;
    server->Run(now);
    const ssize_t got = recv(ends[1], answer.data(), answer.size(), 0);
    ended = got == 0 || (got < 0 && errno != EAGAIN);
  }
  server->ResumeWaiting();
  server->Run(now);
  PGQUORUM_CHECK(ended && routes.counters.connections_open == 0);
  close(ends[1]);
  return 0;
}
