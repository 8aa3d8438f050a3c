#include "extension/boot/member_defaults.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"
}

#include "base/quoting.h"
#include "base/storage/files.h"
#include "cluster/identity/member_settings.h"
#include "pgcommon/compat.h"

namespace pgquorum::boot {
namespace {

const char* g_user_config_file = nullptr;

std::string Assignment(const std::string& name, const std::string& value) {
  return name + " = " + QuoteSetting(value) + "\n";
}

// A certificate at PostgreSQL's default place is the user's, and needs no line.
std::string TlsDefaults(const std::string& pki) {
  if (!identity::FileExists(pki + "/node.crt")) {
    return "";
  }
  const bool has_own = identity::FileExists(std::string(DataDir) + "/server.crt") ||
                       identity::FileExists(std::string(DataDir) + "/server.key");
  return Assignment("ssl", "on") + (has_own ? ""
                                            : Assignment("ssl_cert_file", pki + "/node.crt") +
                                                  Assignment("ssl_key_file", pki + "/node.key"));
}

std::string DefaultsText(const identity::NodeIdentity& node, const std::string& state_directory) {
  std::string text =
      "# Written by pgquorum at each start; changes are lost. The server reads this file first,\n"
      "# so each line holds unless postgresql.conf sets the same parameter.\n";
  const std::string& host = node.listen.host;
  const bool local = host == "localhost" || host == "127.0.0.1" || host == "::1";
  text += Assignment("listen_addresses", local ? "localhost" : "localhost," + host);
  text += Assignment("port", std::to_string(node.listen.port));
  text += Assignment("pgquorum.state_directory", state_directory);
  text += TlsDefaults(state_directory + "/" + identity::kPkiDirectory);
  if (!node.witness) {
    for (const identity::Minimum& minimum : identity::kMinimums) {
      text += Assignment(minimum.name, std::to_string(minimum.value));
    }
    text += Assignment("wal_keep_size", identity::kWalKeepSize);
    text += Assignment("wal_receiver_status_interval", identity::kStatusInterval);
  }
  return text + "include_if_exists " + QuoteSetting(identity::kNodeConfigFile) + "\ninclude " +
         QuoteSetting(UserConfigFile()) + "\n";
}

}  // namespace

Status InstallMemberDefaults(const identity::NodeIdentity& node,
                             const std::string& state_directory) {
  const std::string file = std::string(DataDir) + "/" + identity::kDefaultsFile;
  Status written = identity::WriteFileDurably(file, DefaultsText(node, state_directory));
  if (written.ok() && g_user_config_file == nullptr) {
    g_user_config_file = MemoryContextStrdup(TopMemoryContext, ConfigFileName);
    SetConfigOption("config_file", file.c_str(), PGC_POSTMASTER, PGC_S_OVERRIDE);
    auto* setting = const_cast<config_generic*>(compat::FindSetting("config_file"));
    reinterpret_cast<config_string*>(setting)->show_hook = UserConfigFile;
  }
  return written;
}

const char* UserConfigFile() {
  return g_user_config_file != nullptr ? g_user_config_file : ConfigFileName;
}

}  // namespace pgquorum::boot
