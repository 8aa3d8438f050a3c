// A Linux watchdog device, or a FIFO that stands in for one (docs/operate/fencing.md).
#pragma once

#include <sys/stat.h>

#include <string>

#include "base/storage/unique_fd.h"
#include "cluster/fencing/watchdog_keeper.h"

namespace pgquorum::consensus {

// The gossip topic on which a node says that its watchdog is armed.
inline constexpr char kWatchdogArmedTopic[] = "watchdog_armed";

// At most one in a process. When the process ends, the device is disarmed only if the postmaster is
// stopping the server. After a crash it stays armed, and a file in the state directory tells the
// next worker.
class WatchdogFile final : public fencing::WatchdogDevice {
 public:
  explicit WatchdogFile(const std::string& state_directory);
  ~WatchdogFile() override;
  WatchdogFile(const WatchdogFile&) = delete;
  WatchdogFile& operator=(const WatchdogFile&) = delete;

  std::string Probe(const std::string& path) override;
  std::string Arm(const std::string& path, uint32_t timeout_s) override;
  std::string Feed() override;
  void Disarm() override;
  bool armed() const override;

 private:
  std::string ProbeReader(const std::string& path, const struct stat& fifo);

  // It stays open, because each close would show the supervisor the end of its input.
  UniqueFd probed_fifo_;
};

}  // namespace pgquorum::consensus
