// The content of /metrics.
#pragma once

#include <string>
#include <vector>

#include "monitoring/http/counters.h"
#include "monitoring/http/node.h"
#include "monitoring/http/probes.h"
#include "monitoring/http/view_cache.h"

namespace pgquorum::gateway {

using http::ViewCache;

struct Scrape {
  const http::Node& node;
  const ViewCache& views;
  const http::Counters& counters;
};

// The views of the consensus worker to refresh before RenderMetrics(). They take no arguments.
std::vector<std::string> ScrapedViews();

// Prometheus's text format. It must not block, and calls what may raise only through pg::Try.
std::string RenderMetrics(const Scrape& scrape);

}  // namespace pgquorum::gateway
