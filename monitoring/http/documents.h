// The JSON bodies. Those that Patroni has keep its keys and add ours.
#pragma once

#include <string>

#include "base/status.h"
#include "monitoring/http/counters.h"
#include "monitoring/http/node.h"
#include "monitoring/http/view_cache.h"

namespace pgquorum::http {

inline constexpr char kHistoryView[] = "history";
inline constexpr char kAlertsView[] = "alerts";
inline constexpr char kChannelsView[] = "alert_channels";
inline constexpr char kScheduleView[] = "scheduled_switchover";
// A row for each timeline of the cluster's history: its id, its parent, and where it began.
inline constexpr char kTimelinesView[] = "gateway_timelines";
// Rows of a section, a name and a value; none until the node has caught up with the cluster. The
// section "" has Patroni's own keys, and their values are JSON.
inline constexpr char kConfigView[] = "gateway_config";

// `refusal`: why the request's probe failed; empty if it passed.
std::string NodeDocument(const Node& node, const ViewCache& views, const std::string& refusal);
// Without users' text, so that a search for "status":"healthy" finds the verdict and nothing else.
std::string HealthDocument(const Node& node, const ViewCache& views);
std::string ClusterDocument(const Node& node, const ViewCache& views);
std::string HistoryDocument(const ViewCache& views);
// Equal on all nodes while the configuration is the same: clients compare its hash.
std::string ConfigDocument(const Rows& config);
// All that the status page shows.
std::string StatusDocument(const Node& node, const ViewCache& views);
std::string ObservabilityDocument(const ViewCache& views, const Counters& counters);
std::string ErrorDocument(const Status& error);

}  // namespace pgquorum::http

#include "base/pure.h"
