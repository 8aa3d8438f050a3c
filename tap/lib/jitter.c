/* Preloaded by `make check-races`: stalls servers and tests as a busy machine does, but far
 * more often. A test that reads a result without awaiting it then fails within a few runs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>

enum {
  kMaxStallNs = 80 * 1000 * 1000, /* well below every timeout of a cluster */
  kIdleNs = 3 * 1000 * 1000,      /* busy processes keep their speed */
  kOneIn = 5,
  kMaxTestStallNs = 500 * 1000 * 1000,
  kTestOneIn = 12,
};

static int is_server;
static int is_test;
static __typeof__(socket)* real_socket;
static __typeof__(epoll_wait)* real_epoll_wait;
static __typeof__(recv)* real_recv;

__attribute__((constructor)) static void Init(void) {
  is_server = strcmp(program_invocation_short_name, "postgres") == 0 ||
              strcmp(program_invocation_short_name, "pgquorum-router") == 0;
  is_test = strcmp(program_invocation_short_name, "python3") == 0;
  real_socket = dlsym(RTLD_NEXT, "socket");
  real_epoll_wait = dlsym(RTLD_NEXT, "epoll_wait");
  real_recv = dlsym(RTLD_NEXT, "recv");
}

static long long NowNs(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000LL + now.tv_nsec;
}

/* Hashes the clock: a generator's state would be the same in every child of the postmaster. */
static long Random(long limit) {
  return (long)((NowNs() * 0x9E3779B97F4A7C15ULL) >> 33) % limit;
}

static void Stall(long max_ns) {
  const int saved_errno = errno;
  const struct timespec stall = {0, Random(max_ns)};
  nanosleep(&stall, NULL);
  errno = saved_errno;
}

/* An idle process wakes late. */
int epoll_wait(int fd, struct epoll_event* events, int capacity, int timeout) {
  static __thread long long calm_until; /* or processes that answer each other would crawl */
  const long long began = NowNs();
  const int ready = real_epoll_wait(fd, events, capacity, timeout);
  const long long woke = NowNs();
  if (is_server && woke - began > kIdleNs && woke > calm_until && Random(kOneIn) == 0) {
    Stall(kMaxStallNs);
    calm_until = woke + 4LL * kMaxStallNs;
  }
  return ready;
}

/* A session outlives its client, with its locks and its row in pg_stat_activity. */
static ssize_t StallAtTerminate(const void* buffer, ssize_t size) {
  static const char terminate[] = {'X', 0, 0, 0, 4};
  if (is_server && size == sizeof terminate && memcmp(buffer, terminate, sizeof terminate) == 0) {
    Stall(3L * kMaxStallNs);
  }
  return size;
}

ssize_t recv(int fd, void* buffer, size_t capacity, int flags) {
  return StallAtTerminate(buffer, real_recv(fd, buffer, capacity, flags));
}

int SSL_read(void* ssl, void* buffer, int capacity) {
  static __thread __typeof__(SSL_read)* real_read;
  if (real_read == NULL) { /* RTLD_NEXT misses a library that Python has loaded */
    real_read = dlsym(dlopen("libssl.so.3", RTLD_LAZY), "SSL_read");
  }
  return (int)StallAtTerminate(buffer, real_read(ssl, buffer, capacity));
}

/* A test looks late, and misses a state that passes by itself. */
int socket(int domain, int type, int protocol) {
  static __thread long long last;
  if (is_test && NowNs() - last > kIdleNs && Random(kTestOneIn) == 0) {
    Stall(kMaxTestStallNs);
  }
  last = NowNs();
  return real_socket(domain, type, protocol);
}
