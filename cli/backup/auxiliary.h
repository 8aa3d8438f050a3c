// A server on a restored data directory that can affect nothing outside of it: it has no listener,
// no archiver and no workers, and of the directory's configuration only what it is given.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/runtime/child_process.h"
#include "cli/common/server.h"
#include "cli/common/single_user.h"
#include "backup/flashback_server.h"

namespace pgquorum::cli {

class AuxiliaryServer {
 public:
  using Settings = std::map<std::string, std::string>;
  using Environment = std::vector<std::pair<std::string, std::string>>;

  // `home` takes its configuration, log and socket.
  AuxiliaryServer(Installation installation, fs::path data, fs::path home)
      : installation_(std::move(installation)), data_(std::move(data)), home_(std::move(home)) {}
  ~AuxiliaryServer();
  AuxiliaryServer(const AuxiliaryServer&) = delete;
  AuxiliaryServer& operator=(const AuxiliaryServer&) = delete;

  // Returns when recovery has ended and it accepts connections. An error of `while_waiting` ends
  // it. It does not outlive this process.
  Status Start(const Settings& settings, const Environment& environment,
               const std::function<Status()>& while_waiting);
  // Start() after the recovery, with the parameters and libraries that the origin's queries had.
  Status Serve(Settings settings);
  // For a recovery that shuts the server down at its target.
  Status RunToTarget(const Settings& settings, const Environment& environment,
                     const std::function<Status()>& while_waiting);
  Status Stop();
  void Kill();
  // From now on Start() loads pgquorum, and returns when this storage is open.
  void UseFusionStorage(fs::path directory) { fusion_storage_ = std::move(directory); }
  bool has_fusion() const { return !fusion_storage_.empty(); }
  bool Runs();

  // After it has run and stopped. A run puts the backup's own limits back into the control file.
  SingleUser single_user() const;
  // In single-user mode, where no event trigger fires.
  Status RunInEachDatabase(const std::vector<std::string>& statements) const;
  const fs::path& socket_directory() const { return sockets_; }
  const Installation& installation() const { return installation_; }
  std::string Log() const;

 private:
  Status WriteSettings(Settings settings);
  Status AwaitFusionStorage();
  Status Failure() const;

  Installation installation_;
  fs::path data_;
  fs::path home_;
  fs::path sockets_;
  fs::path fusion_storage_;
  ReplayLimits limits_;  // of the backup
  ChildProcess process_;
  bool ended_well_ = false;  // of a server that has ended by itself
};

// A server with large WAL segments does not start with the built-in sizes. Empty for others.
AuxiliaryServer::Settings WalSizeSettings(const ControlData& control);

}  // namespace pgquorum::cli
