// From a parsed request to its response (docs/reference/http.md).
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "monitoring/http/counters.h"
#include "monitoring/http/node.h"
#include "monitoring/http/probes.h"
#include "monitoring/http/view_cache.h"

namespace pgquorum::http {

struct Request {
  std::string_view method;
  std::string_view path;  // decoded, without the query string
  Parameters parameters = {};
  std::size_t header_bytes = 0;
  bool has_body = false;
};

struct Response {
  int code = 200;
  const char* content_type = "application/json";
  std::string body = {};
};

inline constexpr char kAllowedMethods[] = "GET, HEAD, OPTIONS";
inline constexpr std::string_view kMetricsPath = "/metrics";

// The path as a constant that lives for ever, or "other".
std::string_view KnownPath(std::string_view path);

// False if Respond() refuses the request whatever its path; its connection is then closed unread.
bool IsAcceptable(const Request& request);

// The views to refresh before answering, but for those of kMetricsPath. A probe needs none.
std::vector<std::string> ViewsFor(std::string_view path);

struct Sources {
  const Node& node;
  const ViewCache& views;
  const Counters& counters;
  std::function<std::string()> render_metrics;
};

// The response to HEAD has its body: the server sends only the length.
Response Respond(const Request& request, const Sources& sources);

}  // namespace pgquorum::http

#include "base/pure.h"
