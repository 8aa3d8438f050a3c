// The metrics of this node's router.
#include "bgworkers/gateway/router_counters.h"

#include "bgworkers/gateway/metrics_page.h"
#include "router/counter_report.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "utils/guc.h"
}

#include "pgcommon/shmem.h"

namespace pgquorum::gateway {
namespace {

router::CounterReport ReadCounterReport() {
  const bool connected = !shmem::RouterSessions(shared::RouterSession::kOwnControl).empty();
  return router::DecodeCounters(connected ? shmem::RouterMemory().counters.Read() : "");
}

void AddRouterSessionMetrics(const router::SessionCounters& counters, MetricsPage& page) {
  page.Gauge("router_listening_clients", counters.listening_clients,
             "Clients that have run LISTEN.");
  page.Gauge("router_notification_bytes", counters.notification_bytes,
             "Notifications that wait for their clients; at most 256 MB.");
  page.Counter("router_lost_listeners_total", counters.lost_listeners,
               "Clients that were disconnected because they may have missed a notification.");
  page.Gauge("router_pending_outcomes", counters.pending_outcomes,
             "Clients that wait to learn whether a lost request has committed.");
  page.Counter("router_outcomes_total",
               "Lost requests, by `outcome`: committed, aborted or unknown.");
  page.Add(counters.committed_outcomes, {{"outcome", "committed"}});
  page.Add(counters.aborted_outcomes, {{"outcome", "aborted"}});
  page.Add(counters.unknown_outcomes, {{"outcome", "unknown"}});
  page.Counter("router_replays_total", counters.replays, "Aborted requests that ran again.");
}

}  // namespace

std::optional<router::Counters> ReadRouterCounters() {
  const auto is_set = [](const char* port) {
    return atoi(GetConfigOption(port, false, false)) != 0;
  };
  if (shmem::Attach()->boot.mode != shared::Mode::kMember ||
      (!is_set("pgquorum.router_port") && !is_set("pgquorum.router_read_port"))) {
    return std::nullopt;
  }
  return ReadCounterReport().counters;
}

void AddRouterMetrics(const http::Node& own, MetricsPage& page) {
  const router::Counters counters = own.router.value_or(router::Counters());
  page.Enable(own.router.has_value());
  page.Gauge("router_up", counters.listening, "1 if the router listens on its ports.");
  page.Gauge("router_clients", counters.clients, "Clients of the router.");
  page.Gauge("router_max_clients", counters.max_clients, "The bound on these.");
  page.Gauge("router_waiting_clients", counters.waiting,
             "Clients that wait for a server connection.");
  page.Gauge("router_pinned_clients", counters.pinned,
             "Clients that keep their server connection.");
  page.Gauge("router_pending_logins", counters.pending_logins,
             "Connections that are not authenticated yet; at most 1024.");
  page.Counter("router_logins_total", counters.logins, "Clients that the router has admitted.");
  page.Counter("router_failed_logins_total", counters.failed_logins, "Logins that it has refused.");
  page.Counter("router_queue_timeouts_total", counters.queue_timeouts,
               "Requests that got no server connection in time.");
  page.Counter("router_redirects_total", counters.redirects,
               "Reads that had to run again on another node.");
  page.Counter("router_lost_transactions_total", counters.lost_transactions,
               "Transactions and pinned sessions whose server connection was lost.");
  page.Gauge("router_server_connections", "Pooled connections to each `server`.");
  for (const router::NodeCounters& node : counters.nodes) {
    page.Add(node.backends, {{"server", node.name}});
  }
  page.Counter("router_transactions_total",
               "Transactions sent to each `server`, by `kind`: read or write.");
  for (const router::NodeCounters& node : counters.nodes) {
    page.Add(node.read_transactions, {{"server", node.name}, {"kind", "read"}});
    page.Add(node.write_transactions, {{"server", node.name}, {"kind", "write"}});
  }
  const router::CounterReport report = own.router ? ReadCounterReport() : router::CounterReport();
  AddRouterSessionMetrics(report.sessions.value_or(router::SessionCounters()), page);
  page.Enable(true);
}

}  // namespace pgquorum::gateway
