// One thread's epoll loop.
#pragma once

#include <cstdint>

namespace pgquorum::router {

class Watcher {
 public:
  virtual ~Watcher() = default;
  virtual void OnEvents(uint32_t events) = 0;
};

class EventLoop {
 public:
  EventLoop();
  ~EventLoop();
  EventLoop(const EventLoop&) = delete;
  EventLoop& operator=(const EventLoop&) = delete;

  // Level-triggered. Closing the descriptor ends it; the watcher must live to the end of the turn.
  void Watch(int fd, uint32_t events, Watcher& watcher);
  void Turn(int timeout_ms);
  // Monotonic, as of the start of the turn.
  int64_t now_ms() const { return now_ms_; }

 private:
  int epoll_fd_;
  int64_t now_ms_;
};

}  // namespace pgquorum::router
