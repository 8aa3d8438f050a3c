// The content of /metrics.
#pragma once

#include <string>
#include <vector>

#include "cluster/http/counters.h"
#include "cluster/http/node.h"
#include "cluster/http/probes.h"
#include "cluster/http/view_cache.h"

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
