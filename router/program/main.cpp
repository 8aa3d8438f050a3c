// pgquorum-router. The consensus worker starts it; it detaches, so that it outlives restarts and
// crashes of the server, and ends when that is stopped.
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <new>
#include <span>
#include <string>

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "base/runtime/listeners.h"
#include "router/program/postmaster_watch.h"
#include "router/program/service.h"
#include "router/runtime/local_socket.h"

namespace pgquorum::router {
namespace {

constexpr std::size_t kArguments = 9;
constexpr int kPollMs = 100;
constexpr int kClaimAttempts = 50;

Options ParseOptions(std::span<char*> words) {
  const auto number = [&words](std::size_t i) { return std::strtoull(words[i], nullptr, 10); };
  struct stat program = {};
  stat("/proc/self/exe", &program);
  std::string fingerprint = std::to_string(program.st_ino) + " " + std::to_string(program.st_mtime);
  // Without the postmaster: its successor keeps this router.
  for (const char* word : words.subspan(2)) {
    fingerprint.append(" ").append(word);
  }
  return {static_cast<pid_t>(number(1)),    number(2), number(3), words[4],   words[5],
          static_cast<uint16_t>(number(6)), words[7],  words[8],  fingerprint};
}

// The status socket is the lock. -1: the same router runs, or another one does not give way.
int ClaimStatusSocket(const Options& options) {
  const std::string name = StatusSocketName(options.cluster_id, options.node_id);
  sockaddr_un address{};
  const socklen_t size = UnixAddress(name, address);
  for (int attempt = 0; attempt < kClaimAttempts; ++attempt) {
    if (UniqueFd fd = ListenOn(reinterpret_cast<const sockaddr*>(&address), size); fd.valid()) {
      return fd.Release();
    }
    if (AskRouter(name, std::string(kReplaceRequest) + options.fingerprint) == kSameRouter) {
      break;
    }
    poll(nullptr, 0, kPollMs);
  }
  return -1;
}

[[noreturn]] void Serve(const Options& options, const std::string& last_end,
                        const std::atomic<bool>& orphaned) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) {
    std::signal(number, SIG_DFL);
  }
  if (rlimit files{}; getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
  }
  if (const int status_fd = ClaimStatusSocket(options); status_fd >= 0) {
    RouterService service(options, status_fd, orphaned);
    service.Log(last_end.empty() ? "started" : "restarted after " + last_end);
    service.Run();
    _exit(0);
  }
  _exit(0);
}

// Always exits with 0: a postmaster that is process 1 inherits it, and takes anything else for a
// crash of a backend.
[[noreturn]] void Supervise(const Options& options) {
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) {
    std::signal(number, [](int) { _exit(0); });
  }
  std::string last_end;
  // Shared with the child, which so never waits for the data directory's disk.
  void* memory = mmap(nullptr, sizeof(std::atomic<bool>), PROT_READ | PROT_WRITE,
                      MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) {
    _exit(0);
  }
  auto& orphaned = *new (memory) std::atomic<bool>(false);
  PostmasterWatch postmaster(options.postmaster);
  for (pid_t router = -1;; poll(nullptr, 0, kPollMs)) {
    const PostmasterWatch::State state = postmaster.Poll();
    if (state == PostmasterWatch::State::kStopped) {
      break;
    }
    orphaned = state == PostmasterWatch::State::kCrashed;
    if (int status = 0; router > 0 && waitpid(router, &status, WNOHANG) == router) {
      if (status == 0) {
        break;
      }
      last_end = WIFSIGNALED(status) ? "signal " + std::to_string(WTERMSIG(status))
                                     : "exit code " + std::to_string(WEXITSTATUS(status));
      router = -1;
    }
    if (router < 0 && (router = fork()) == 0) {
      Serve(options, last_end, orphaned);
    }
  }
  _exit(0);
}

int Main(std::span<char*> words) {
  if (words.size() != kArguments) {
    std::fputs("pgquorum-router is started by the server. Set pgquorum.router_port.\n", stderr);
    return 2;
  }
  const Options options = ParseOptions(words);
  if (const pid_t child = fork(); child != 0) {
    return child < 0 ? 1 : 0;
  }
  setsid();
  const int null = open("/dev/null", O_RDWR | O_CLOEXEC);
  for (const int fd : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    dup2(null, fd);
  }
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGHUP, SIG_IGN);
  // The data directory may be replaced while this runs.
  if (chdir("/") != 0) {
    return 0;
  }
  Supervise(options);
}

}  // namespace
}  // namespace pgquorum::router

int main(int count, char** words) {
  return pgquorum::router::Main({words, static_cast<std::size_t>(count)});
}
