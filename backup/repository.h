// Where backups and WAL are kept, and how pgBackRest is told.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::backup {

// In the state directory: secrets, pgBackRest's configuration and temporary files.
inline constexpr char kBackupDirectory[] = "backup";
// Below that: the secrets and the configuration of the second repository.
inline constexpr char kSecondDirectory[] = "backup/second";
inline constexpr char kPassphraseFile[] = "passphrase";
inline constexpr char kS3KeyFile[] = "s3-key";
inline constexpr char kS3SecretFile[] = "s3-key-secret";
// Variables with this prefix would override the configuration.
inline constexpr char kPgBackRestEnvironment[] = "PGBACKREST_";

struct Repository {
  uint64_t id = 0;       // new with each system.configure_backup() that changes something
  std::string location;  // a path or an s3:// URL
  std::string stanza;    // one for each cluster identity, or an adopted one
  bool encrypted = false;
  // Gets the same WAL and backups of its own, in a stanza of the same name. Empty: there is none.
  std::string second_location = {};
  bool second_encrypted = false;
  bool operator==(const Repository&) const = default;

  // A node that has not checked this repository yet has no such file, and so cannot archive into
  // an earlier one.
  std::string ConfigPath(const std::string& state_directory) const;
  // Empty without a second repository.
  std::string SecondConfigPath(const std::string& state_directory) const;
  Repository Second() const { return {id, second_location, stanza, second_encrypted}; }
};

std::string StanzaName(const std::string& cluster_name, uint64_t cluster_id);
// False for a stanza that somebody has made with pgBackRest alone.
bool IsOwnStanza(std::string_view name);
// 22023 for a malformed name, and for that of a cluster's own stanza.
Status CheckStanzaToAdopt(std::string_view name);

// pgBackRest's options, without leading dashes.
using Options = std::map<std::string, std::string>;

// The options that lead to a location. 22023 for a malformed one.
Result<Options> ParseLocation(std::string_view location);

// Both are well formed, and differ at most in their spelling.
bool IsSameLocation(std::string_view one, std::string_view other);

// A configuration file. 22023 for a value that its syntax cannot hold.
Result<std::string> FormatConfig(const Options& options);

}  // namespace pgquorum::backup

#include "base/pure.h"
