#include "monitoring/http/routes.h"

#include <algorithm>

#include "monitoring/http/documents.h"
#include "monitoring/http/page/assets.h"

#include "base/pure.h"

namespace pgquorum::http {
namespace {

enum class Body {
  kNode,
  kHealth,
  kCluster,
  kHistory,
  kConfig,
  kMetrics,
  kObservability,
  kStatus,
  kHtml,
  kCss,
  kJs,
};

struct Route {
  std::string_view path;
  Probe probe;
  Body body = Body::kNode;
};

constexpr Route kRoutes[] = {
    {"/", Probe::kPrimary},
    {"/primary", Probe::kPrimary},
    {"/master", Probe::kPrimary},
    {"/read-write", Probe::kPrimary},
    {"/leader", Probe::kPrimary},
    {"/standby-leader", Probe::kStandbyLeader},
    {"/standby_leader", Probe::kStandbyLeader},
    {"/replica", Probe::kReplica},
    {"/read-only", Probe::kReadOnly},
    // Every synchronous standby is one of a quorum, so both of Patroni's spellings find it.
    {"/sync", Probe::kSync},
    {"/synchronous", Probe::kSync},
    {"/quorum", Probe::kSync},
    {"/read-only-sync", Probe::kReadOnlySync},
    {"/read-only-synchronous", Probe::kReadOnlySync},
    {"/read-only-quorum", Probe::kReadOnlySync},
    {"/async", Probe::kAsync},
    {"/asynchronous", Probe::kAsync},
    {"/health", Probe::kHealth},
    {"/liveness", Probe::kLiveness},
    {"/readiness", Probe::kReadiness},
    {"/patroni", Probe::kNone},
    {"/api/v1/health", Probe::kHealth, Body::kHealth},
    {"/cluster", Probe::kNone, Body::kCluster},
    {"/history", Probe::kNone, Body::kHistory},
    {"/config", Probe::kNone, Body::kConfig},
    {kMetricsPath, Probe::kNone, Body::kMetrics},
    {"/metrics/observability", Probe::kNone, Body::kObservability},
    {"/status", Probe::kNone, Body::kHtml},
    {"/status.css", Probe::kNone, Body::kCss},
    {"/status.js", Probe::kNone, Body::kJs},
    {"/status.json", Probe::kNone, Body::kStatus},
};

// A final slash is allowed, except for the page, whose relative links it would break.
const Route* FindRoute(std::string_view path) {
  const bool slash = path.size() > 1 && path.ends_with('/');
  path.remove_suffix(slash ? 1 : 0);
  const Route* route = std::find_if(std::begin(kRoutes), std::end(kRoutes),
                                    [path](const Route& each) { return each.path == path; });
  return route == std::end(kRoutes) || (slash && route->body == Body::kHtml) ? nullptr : route;
}

Response JsonResponse(int code, std::string body) {
  return {.code = code, .body = std::move(body)};
}

Response ErrorResponse(int code, std::string message, std::string hint) {
  return JsonResponse(
      code, ErrorDocument(Status::Error("22023", std::move(message)).WithHint(std::move(hint))));
}

std::optional<Response> Refusal(const Request& request) {
  if (request.header_bytes > kMaxHeaderBytes) {
    return ErrorResponse(431, "the request is too large",
                         "The request line and the headers may take " +
                             std::to_string(kMaxHeaderBytes) + " bytes together.");
  }
  if (request.method != "GET" && request.method != "HEAD" && request.method != "OPTIONS") {
    return ErrorResponse(405, "the HTTP interface is read-only",
                         "Change the cluster with SQL or the pgquorum command.");
  }
  if (request.has_body) {
    return ErrorResponse(413, "a request must not have a body", "");
  }
  return std::nullopt;
}

Response RespondToProbe(const Route& route, const Request& request, const Sources& sources) {
  const Result<Filter> filter = ParseFilter(request.parameters);
  if (!filter.ok()) {
    return JsonResponse(400, ErrorDocument(filter.status()));
  }
  const std::string refusal = WhyNot(route.probe, sources.node, filter.value());
  return JsonResponse(refusal.empty() ? 200 : 503,
                      route.body == Body::kHealth
                          ? HealthDocument(sources.node, sources.views)
                          : NodeDocument(sources.node, sources.views, refusal));
}

// Never an old configuration, which a client would report as a change.
Response RespondWithConfig(const Node& node, const ViewCache& views) {
  if (node.standalone) {
    return JsonResponse(200, ConfigDocument({}));
  }
  const Rows* config = views.Find(kConfigView);
  return config != nullptr && !config->empty()
             ? JsonResponse(200, ConfigDocument(*config))
             : ErrorResponse(503, "this node does not know the cluster's configuration",
                             "Ask another node.");
}

Response RespondToRoute(const Route& route, const Request& request, const Sources& sources) {
  const Node& node = sources.node;
  const ViewCache& views = sources.views;
  switch (route.body) {
    case Body::kNode:
    case Body::kHealth:
      break;
    case Body::kCluster:
      return JsonResponse(node.standalone || node.worker_alive ? 200 : 503,
                          ClusterDocument(node, views));
    case Body::kHistory:
      if (!node.standalone && (!views.Find(kHistoryView) || !views.Find(kTimelinesView))) {
        return ErrorResponse(503, "the consensus worker does not answer", "Ask another node.");
      }
      return JsonResponse(200, HistoryDocument(views));
    case Body::kConfig:
      return RespondWithConfig(node, views);
    case Body::kMetrics:
      return {200, "text/plain; version=0.0.4; charset=utf-8", sources.render_metrics()};
    case Body::kObservability:
      return JsonResponse(200, ObservabilityDocument(views, sources.counters));
    case Body::kStatus:
      return JsonResponse(200, StatusDocument(node, views));
    case Body::kHtml:
      return {200, "text/html; charset=utf-8", std::string(kPageHtml)};
    case Body::kCss:
      return {200, "text/css; charset=utf-8", std::string(kPageCss)};
    case Body::kJs:
      return {200, "text/javascript; charset=utf-8", std::string(kPageJs)};
  }
  return RespondToProbe(route, request, sources);
}

}  // namespace

std::string_view KnownPath(std::string_view path) {
  const Route* route = FindRoute(path);
  return route == nullptr ? "other" : route->path;
}

bool IsAcceptable(const Request& request) {
  return !Refusal(request);
}

std::vector<std::string> ViewsFor(std::string_view path) {
  const Route* route = FindRoute(path);
  switch (route == nullptr ? Body::kNode : route->body) {
    case Body::kCluster:
      return {kMembersView, kScheduleView};
    case Body::kObservability:
      return {kChannelsView};
    case Body::kHistory:
      return {kHistoryView, kTimelinesView};
    case Body::kConfig:
      return {kConfigView};
    case Body::kStatus:
      return {kMembersView, kScheduleView, kHistoryView, kAlertsView};
    default:
      return {};
  }
}

Response Respond(const Request& request, const Sources& sources) {
  if (std::optional<Response> refusal = Refusal(request)) {
    return *std::move(refusal);
  }
  const Route* route = FindRoute(request.path);
  Response response = route != nullptr
                          ? RespondToRoute(*route, request, sources)
                          : ErrorResponse(404, "there is no such path",
                                          "Try /status, /health, /primary, /replica or /metrics.");
  if (request.method == "OPTIONS") {
    response.body.clear();
  }
  return response;
}

}  // namespace pgquorum::http
