#include "pgcommon/send_buffer.h"

#include "pgcommon/settings_memory.h"

#include "pgcommon/port.h"

extern "C" {
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/proc.h"
}

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>

#include "pgcommon/compat.h"

namespace pgquorum::send_buffer {
namespace {

// Returns the size in force, or 0. Linux doubles what it is asked for.
int ResizeBuffer(int socket, int bytes) {
  int size = bytes / 2;
  socklen_t length = sizeof(size);
  const bool resized = setsockopt(socket, SOL_SOCKET, SO_SNDBUF, &size, length) == 0 &&
                       getsockopt(socket, SOL_SOCKET, SO_SNDBUF, &size, &length) == 0;
  return resized ? size : 0;
}

// Needs Linux 5.14; with an older one the size stays until the standby connects again.
bool ResumeKernelTuning([[maybe_unused]] int socket) {
#ifdef SO_BUF_LOCK
  const int unlocked = 0;
  return setsockopt(socket, SOL_SOCKET, SO_BUF_LOCK, &unlocked, sizeof(unlocked)) == 0;
#else
  return false;
#endif
}

// The last of the three numbers of net.ipv4.tcp_wmem.
long KernelTuningLimit() {
  constexpr long kLinuxDefault = 4L << 20;
  std::array<char, 64> text = {};
  const int file = open("/proc/sys/net/ipv4/tcp_wmem", O_RDONLY | O_CLOEXEC);
  if (file < 0) {
    return kLinuxDefault;
  }
  const char* last =
      read(file, text.data(), text.size() - 1) > 0 ? strrchr(text.data(), '\t') : nullptr;
  close(file);
  return last == nullptr ? kLinuxDefault : strtol(last, nullptr, 10);
}

}  // namespace

int Attainable(int wanted_bytes) {
  const int probe = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (probe < 0) {
    return 0;
  }
  const int size = ResizeBuffer(probe, wanted_bytes);
  close(probe);
  return size >= wanted_bytes || size > KernelTuningLimit() ? size : 0;
}

void Apply(int wanted_kb) {
  static int fixed_bytes = 0;
  if (!am_walsender || MyProcPort == nullptr || MyProc == nullptr) {
    return;
  }
  if (const int bytes = wanted_kb == 0 ? 0 : Attainable(wanted_kb * 1024); bytes != 0) {
    fixed_bytes = ResizeBuffer(MyProcPort->sock, bytes);
  } else if (fixed_bytes != 0 && ResumeKernelTuning(MyProcPort->sock)) {
    fixed_bytes = 0;
  }
  shared::SendBuffer& shown = shmem::SendBuffers()[static_cast<size_t>(compat::MyProcNumber())];
  shown.bytes.store(fixed_bytes);
  if (shown.pid.exchange(MyProcPid) != MyProcPid) {
    shown.wal_bytes = shown.sent_bytes = 0;
  }
}

}  // namespace pgquorum::send_buffer
