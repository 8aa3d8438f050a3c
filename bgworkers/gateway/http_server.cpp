#include "bgworkers/gateway/http_server.h"

#include <cstring>
#include <exception>
#include <utility>

#include <gnutls/abstract.h>
#include <netinet/in.h>
#include <sys/socket.h>

namespace pgquorum::gateway {
namespace {

// The library's whole memory for a connection: the request, its parsed headers and the response's.
// It answers 414 or 431 by itself when a request does not fit.
constexpr std::size_t kConnectionMemory = 3 * http::kMaxHeaderBytes;
constexpr char kTlsVersions[] = "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2";

constexpr std::pair<const char*, const char*> kCommonHeaders[] = {
    {"Allow", http::kAllowedMethods},
    {"Cache-Control", "no-store"},
    {"X-Content-Type-Options", "nosniff"},
};
constexpr char kPagePolicy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'";

// The library demands a source of certificates, but each session gets its own credentials.
int NoCertificate(gnutls_session_t, const gnutls_datum_t*, int, const gnutls_pk_algorithm_t*, int,
                  gnutls_pcert_st**, unsigned int*, gnutls_privkey_t*) {
  return -1;
}

MHD_Result AddParameter(void* parameters, MHD_ValueKind, const char* name, std::size_t name_size,
                        const char* value, std::size_t value_size) noexcept {
  try {
    static_cast<http::Parameters*>(parameters)
        ->emplace_back(std::string(name, name_size),
                       value == nullptr ? std::string() : std::string(value, value_size));
    return MHD_YES;
  } catch (const std::exception&) {
    return MHD_NO;
  }
}

std::optional<http::Request> ReadRequest(MHD_Connection* link, const char* method,
                                         const char* path) {
  http::Request request{method, path};
  const int count =
      MHD_get_connection_values_n(link, MHD_GET_ARGUMENT_KIND, AddParameter, &request.parameters);
  const MHD_ConnectionInfo* header =
      MHD_get_connection_info(link, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
  if (header == nullptr || std::cmp_not_equal(count, request.parameters.size())) {
    return std::nullopt;
  }
  request.header_bytes = header->header_size;
  const char* length = MHD_lookup_connection_value(link, MHD_HEADER_KIND, "Content-Length");
  request.has_body =
      (length != nullptr && std::strcmp(length, "0") != 0) ||
      MHD_lookup_connection_value(link, MHD_HEADER_KIND, "Transfer-Encoding") != nullptr;
  return request;
}

}  // namespace

Result<std::unique_ptr<HttpServer>> HttpServer::Start(Handler& handler, http::Counters& counters,
                                                      std::shared_ptr<const TlsCredentials> tls) {
  std::unique_ptr<HttpServer> server(new HttpServer(handler, counters, std::move(tls)));
  unsigned int flags = MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME;
  std::vector<MHD_OptionItem> options = {
      {MHD_OPTION_CONNECTION_MEMORY_LIMIT, kConnectionMemory, nullptr},
      // Never reached: this class evicts first.
      {MHD_OPTION_CONNECTION_LIMIT, 2 * http::kMaxConnections, nullptr},
      {MHD_OPTION_NOTIFY_CONNECTION, reinterpret_cast<intptr_t>(&OnConnection), server.get()},
      {MHD_OPTION_NOTIFY_COMPLETED, reinterpret_cast<intptr_t>(&OnCompleted), server.get()},
  };
  if (server->uses_tls()) {
    flags |= MHD_USE_TLS;
    options.push_back({MHD_OPTION_HTTPS_CERT_CALLBACK, 0, reinterpret_cast<void*>(&NoCertificate)});
    options.push_back({MHD_OPTION_HTTPS_PRIORITIES, 0, const_cast<char*>(kTlsVersions)});
  }
  options.push_back({MHD_OPTION_END, 0, nullptr});
  server->daemon_ = MHD_start_daemon(flags, 0, nullptr, nullptr, &OnRequest, server.get(),
                                     MHD_OPTION_ARRAY, options.data(), MHD_OPTION_END);
  if (server->daemon_ == nullptr) {
    return Status::Error("58000", "could not start the HTTP server");
  }
  return server;
}

HttpServer::~HttpServer() {
  if (daemon_ != nullptr) {
    ResumeWaiting();
    MHD_stop_daemon(daemon_);
  }
}

int HttpServer::fd() const {
  return MHD_get_daemon_info(daemon_, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
}

void HttpServer::Add(int socket, int64_t now) {
  now_ = now;
  if (open_.size() >= http::kMaxConnections) {
    EvictOldest();
  }
  // Nothing depends on the client's address. On failure the library closes the socket.
  sockaddr_in nobody{};
  nobody.sin_family = AF_INET;
  MHD_add_connection(daemon_, socket, reinterpret_cast<const sockaddr*>(&nobody), sizeof nobody);
}

void HttpServer::EvictOldest() {
  if (!open_.empty()) {
    CloseOldest(counters_.connections_evicted);
  }
}

void HttpServer::ResumeWaiting() {
  for (MHD_Connection* link : std::exchange(waiting_, {})) {
    MHD_resume_connection(link);
  }
}

bool HttpServer::Run(int64_t now) {
  now_ = now;
  // First, so that a request which arrived in time survives a stall of this process.
  MHD_run(daemon_);
  while (!open_.empty() && now - open_.front().since >= http::kClientTimeoutNs) {
    CloseOldest(counters_.connections_timed_out);
  }
  MHD_UNSIGNED_LONG_LONG timeout_ms = 0;
  return MHD_get_timeout(daemon_, &timeout_ms) == MHD_YES && timeout_ms == 0;
}

// The library has no call to close a connection from outside; it sees the end of the socket.
void HttpServer::CloseOldest(uint64_t& counter) {
  Connection& connection = open_.front();
  shutdown(connection.socket, SHUT_RDWR);
  SetUnsent(connection, 0);
  connection.closing = true;
  closing_.splice(closing_.end(), open_, connection.place);
  counters_.connections_open = open_.size();
  ++counter;
}

void HttpServer::RestartTimeout(Connection& connection) {
  if (!connection.closing) {
    connection.since = now_;
    open_.splice(open_.end(), open_, connection.place);
  }
}

void HttpServer::SetUnsent(Connection& connection, std::size_t bytes) {
  unsent_bytes_ = unsent_bytes_ - connection.unsent_bytes + bytes;
  connection.unsent_bytes = bytes;
}

HttpServer::Connection* HttpServer::ConnectionOf(MHD_Connection* link) {
  return static_cast<Connection*>(
      MHD_get_connection_info(link, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context);
}

HttpServer::Connection* HttpServer::Register(MHD_Connection* link) {
  Connection& connection = open_.emplace_back();
  connection.place = std::prev(open_.end());
  connection.socket = MHD_get_connection_info(link, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
  connection.since = now_;
  connection.tls = tls_;
  if (tls_ != nullptr) {
    tls_->Apply(static_cast<gnutls_session_t>(
        MHD_get_connection_info(link, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session));
  }
  ++counters_.connections_accepted;
  counters_.connections_open = open_.size();
  return &connection;
}

void HttpServer::Forget(Connection& connection) {
  SetUnsent(connection, 0);
  (connection.closing ? closing_ : open_).erase(connection.place);
  counters_.connections_open = open_.size();
}

void HttpServer::OnConnection(void* self, MHD_Connection* link, void** context,
                              MHD_ConnectionNotificationCode event) noexcept {
  auto& server = *static_cast<HttpServer*>(self);
  if (event == MHD_CONNECTION_NOTIFY_STARTED) {
    try {
      *context = server.Register(link);
    } catch (const std::exception&) {
      shutdown(MHD_get_connection_info(link, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
               SHUT_RDWR);
    }
  } else if (*context != nullptr) {
    server.Forget(*static_cast<Connection*>(std::exchange(*context, nullptr)));
  }
}

void HttpServer::OnCompleted(void* self, MHD_Connection* link, void** /*seen*/,
                             MHD_RequestTerminationCode /*why*/) noexcept {
  if (Connection* connection = ConnectionOf(link)) {
    static_cast<HttpServer*>(self)->SetUnsent(*connection, 0);
    static_cast<HttpServer*>(self)->RestartTimeout(*connection);
  }
}

MHD_Result HttpServer::OnRequest(void* self, MHD_Connection* link, const char* path,
                                 const char* method, const char* /*version*/,
                                 const char* /*upload*/, std::size_t* upload_size,
                                 void** seen) noexcept {
  try {
    return *upload_size != 0 ? MHD_NO
                             : static_cast<HttpServer*>(self)->Serve(link, method, path, seen);
  } catch (const std::exception&) {
    return MHD_NO;  // closes the connection
  }
}

// Called when the headers are complete, again when the request is, and after every wait. A
// response to the first call ends the connection without reading a body.
MHD_Result HttpServer::Serve(MHD_Connection* link, const char* method, const char* path,
                             void** seen) {
  Connection* connection = ConnectionOf(link);
  const std::optional<http::Request> request = ReadRequest(link, method, path);
  if (connection == nullptr || connection->closing || !request) {
    return MHD_NO;
  }
  if (*seen == nullptr) {
    *seen = connection;
    RestartTimeout(*connection);
    return http::IsAcceptable(*request) ? MHD_YES : Send(link, *request);
  }
  if (!handler_.Prepare(*request, connection->since) && waiting_.size() < kMaxWaiting) {
    waiting_.push_back(link);
    MHD_suspend_connection(link);
    return MHD_YES;
  }
  return Send(link, *request);
}

MHD_Result HttpServer::Send(MHD_Connection* link, const http::Request& request) {
  http::Response response = handler_.Respond(request);
  ++counters_.responses[{http::KnownPath(request.path), response.code}];
  SetUnsent(*ConnectionOf(link), response.body.size());
  while (unsent_bytes_ > http::kMaxUnsentBytes) {
    EvictOldest();
  }
  const std::unique_ptr<MHD_Response, decltype(&MHD_destroy_response)> reply(
      MHD_create_response_from_buffer(response.body.size(), response.body.data(),
                                      MHD_RESPMEM_MUST_COPY),
      &MHD_destroy_response);
  if (reply == nullptr) {
    return MHD_NO;
  }
  MHD_add_response_header(reply.get(), "Content-Type", response.content_type);
  for (const auto& [name, value] : kCommonHeaders) {
    MHD_add_response_header(reply.get(), name, value);
  }
  if (std::string_view(response.content_type).starts_with("text/html") &&
      MHD_add_response_header(reply.get(), "Content-Security-Policy", kPagePolicy) != MHD_YES) {
    return MHD_NO;
  }
  return MHD_queue_response(link, static_cast<unsigned int>(response.code), reply.get());
}

}  // namespace pgquorum::gateway
