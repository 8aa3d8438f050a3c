#include "router/program/event_loop.h"

#include <array>
#include <cerrno>
#include <ctime>

#include <sys/epoll.h>
#include <unistd.h>

#include "base/check.h"

namespace pgquorum::router {
namespace {

int64_t MonotonicMs() {
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1'000'000;
}

}  // namespace

EventLoop::EventLoop() : epoll_fd_(epoll_create1(EPOLL_CLOEXEC)), now_ms_(MonotonicMs()) {
  PGQUORUM_CHECK(epoll_fd_ >= 0);
}

EventLoop::~EventLoop() {
  close(epoll_fd_);
}

void EventLoop::Watch(int fd, uint32_t events, Watcher& watcher) {
  epoll_event event{events, {.ptr = &watcher}};
  if (epoll_ctl(epoll_fd_, EPOLL_CTL_MOD, fd, &event) != 0 && errno == ENOENT) {
    epoll_ctl(epoll_fd_, EPOLL_CTL_ADD, fd, &event);
  }
}

void EventLoop::Turn(int timeout_ms) {
  std::array<epoll_event, 256> events;
  const int count = epoll_wait(epoll_fd_, events.data(), events.size(), timeout_ms);
  now_ms_ = MonotonicMs();
  for (int i = 0; i < count; ++i) {
    const epoll_event& event = events[static_cast<std::size_t>(i)];
    static_cast<Watcher*>(event.data.ptr)->OnEvents(event.events);
  }
}

}  // namespace pgquorum::router
