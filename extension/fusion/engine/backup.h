// system.fusion_backup(): data directory and storage as they are at one moment, as a pair that
// opens by itself. It is PostgreSQL's own base backup, whose write-ahead log ends where the copy of
// the storage was cut (cachefusion/storage/backup.h): its recovery goes to exactly that moment, and
// so does the storage's.
//
//   DIRECTORY/data         the data directory, with the write-ahead log that it needs
//   DIRECTORY/storage      the fusion storage
//   DIRECTORY/tablespaces  each by its oid, when there are any
//
// All of it is made in DIRECTORY.partial, which is renamed when everything is durable. An error, a
// cancelled call and a session that ends remove that directory.
#pragma once

#include <cstdint>

#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

struct BackupResult {
  uint64_t position;  // of the write-ahead log: the moment that the backup shows
  uint64_t bytes;
  uint64_t pages;  // of fusion tables, verified
};

// Raises.
BackupResult MakeBackup(const char* directory);

// For a backup into the repository, after pg_backup_start(): copies the pages as of one cut into
// the data directory, until the session ends. Raises.
void StageStorage();
void RemoveStagedStorage();

}  // namespace pgquorum::fusion::server
