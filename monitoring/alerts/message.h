// The formats of the services: what is sent for a job, and what an answer means.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "monitoring/alerts/job.h"

namespace pgquorum::alerts {

struct Message {
  std::vector<std::string> http_headers;
  std::string body;  // JSON, or a mail with its headers
};

// Text that users wrote appears in bodies only. Bytes that are not UTF-8 are replaced.
Message Render(const Job& job);

// `retry_after_s` is what the header Retry-After amounts to; 0 without one.
JobResult JudgeHttpAnswer(Service service, int64_t status, std::string_view body,
                          int64_t retry_after_s = 0);

}  // namespace pgquorum::alerts

#include "base/pure.h"
