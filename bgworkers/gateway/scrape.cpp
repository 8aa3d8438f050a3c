#include "bgworkers/gateway/scrape.h"

namespace pgquorum::gateway {

std::vector<std::string> ScrapedViews() {
  return {};
}

std::string RenderMetrics(const Scrape& scrape) {
  return std::string("# TYPE pgquorum_primary gauge\npgquorum_primary ") +
         (http::IsPrimary(scrape.node) ? "1\n" : "0\n");
}

}  // namespace pgquorum::gateway
