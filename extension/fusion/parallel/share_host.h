// In the service: the workers that run shares of queries on this instance. Their number is bounded
// by max_worker_processes, and what each has sent ahead by its queue.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "cachefusion/service/service.h"

struct BackgroundWorkerHandle;
struct dsm_segment;
struct shm_mq_handle;

namespace pgquorum::fusion::server {

class ShareHost {
 public:
  void Answer(Service& service, const Service::Call& call);
  // Replies to the leaders that wait, if their workers have sent something, or after a moment.
  void Continue(Service& service);
  // In a new epoch, since a reply of the last one may be lost.
  void EndAll();

 private:
  struct Share {
    std::string request;
    dsm_segment* segment = nullptr;
    shm_mq_handle* queue = nullptr;
    BackgroundWorkerHandle* worker = nullptr;
    std::optional<Service::Call> waiting = std::nullopt;
    uint64_t waits_until_us = 0;
  };
  using Shares = std::map<std::pair<InstanceId, uint64_t>, Share>;

  static bool Start(Share& share);
  static std::string NextMessage(Share& share);
  void End(Shares::iterator share);

  Shares shares_;
};

}  // namespace pgquorum::fusion::server
