// Where changes are kept: this site's own for its peers, and what each of the others has sent.
#pragma once

#include "base/status.h"
#include "multimaster/spool/spool.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

inline constexpr char kSpoolParent[] = "pgquorum_spool";  // in the data directory
inline constexpr uint16_t kOwnChanges = 0;                // instead of the site that has sent them

// Into `directory`, of MAXPGPATH bytes.
void SpoolDirectory(uint16_t sender, char* directory);
void RemoveSpool(uint16_t sender);
void RemoveSpools();  // all of this database
SpoolIdentity SpoolIdentityOf(Origin origin);

// Opens the one that `sender` says, of changes of `origin`; makes it when there is none.
Result<std::unique_ptr<Spool>> OpenSpool(uint16_t sender, Origin origin, uint64_t max_bytes);

// What a spool holds: all transactions that end behind `from`, up to `to`. Both 0: nothing.
struct SpoolExtent {
  XLogRecPtr from = 0;
  XLogRecPtr to = 0;
};
Result<SpoolExtent> ExtentOf(SpoolReader& reader);

}  // namespace pgquorum::replication::server
