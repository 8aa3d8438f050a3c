// pgquorum node set-address and node relocate: a stopped member in another place.
#pragma once

#include <memory>
#include <string>

#include "base/storage/file.h"
#include "cli/common/server.h"
#include "cli/grammar/grammar.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

struct StoppedMember {
  ServerDirectory directory;
  fs::path state;
  identity::NodeIdentity node;
  std::unique_ptr<FileLock> lock;  // of the state directory
};

// Becomes the owner of the data directory.
Result<StoppedMember> OpenStoppedMember(const std::string& data_directory);

// An empty text leaves `address` as it is. `option` names it in the error.
Status ReadAddress(const std::string& text, const char* option, identity::Endpoint& address);

// Gives the member the addresses of `node`; with `configure`, also in postgresql.conf.
Status StoreAddresses(const StoppedMember& member, const identity::NodeIdentity& node,
                      bool configure);

void AddSetAddressVerb(CLI::App* node, Action& action);
void AddRelocateVerb(CLI::App* node, Action& action);

}  // namespace pgquorum::cli
