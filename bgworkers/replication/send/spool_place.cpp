#include "bgworkers/replication/send/spool_place.h"

#include <sys/stat.h>

#include <optional>

#include "base/storage/errors.h"
#include "multimaster/change/batch.h"
#include "multimaster/errors.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "storage/fd.h"
#include "utils/pg_lsn.h"
}

#include "bgworkers/replication/metadata/row_facts.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

constexpr std::size_t kReadBytes = std::size_t{1} << 20;

// Empty at the end, and at damage: the spool's owner reports that, and gets the rest again.
Result<std::vector<SpooledTransaction>> ReadSound(SpoolReader& reader, std::size_t bytes) {
  Result<std::vector<SpooledTransaction>> read = reader.Read(kWhatIsThere, bytes);
  const Status status = read.status();
  if (status.sqlstate() == kErrSequenceGap || status.sqlstate() == kErrDamaged) {
    return std::vector<SpooledTransaction>();
  }
  return read;
}

// Nothing when there is none.
Result<std::optional<BatchHeader>> LastBatch(SpoolReader& reader) {
  std::optional<BatchHeader> last;
  while (true) {
    Result<std::vector<SpooledTransaction>> read = ReadSound(reader, kReadBytes);
    if (!read.ok()) {
      return read.status();
    }
    if (read.value().empty()) {
      return last;
    }
    Result<BatchHeader> header = PeekBatch(read.value().back().bytes);
    if (!header.ok()) {
      return header.status();
    }
    last = header.value();
  }
}

}  // namespace

void SpoolDirectory(uint16_t sender, char* directory) {
  if (sender == kOwnChanges) {
    snprintf(directory, MAXPGPATH, "%s/%u", kSpoolParent, MyDatabaseId);
  } else {
    snprintf(directory, MAXPGPATH, "%s/%u_%u", kSpoolParent, MyDatabaseId, sender);
  }
}

void RemoveSpool(uint16_t sender) {
  char directory[MAXPGPATH];
  SpoolDirectory(sender, directory);
  struct stat found;
  if (stat(directory, &found) == 0) {
    rmtree(directory, true);
  }
}

void RemoveSpools() {
  struct stat found;
  if (stat(kSpoolParent, &found) != 0) {
    return;
  }
  DIR* parent = AllocateDir(kSpoolParent);
  for (dirent* entry = ReadDir(parent, kSpoolParent); entry != nullptr;
       entry = ReadDir(parent, kSpoolParent)) {
    unsigned database = 0;
    unsigned sender = kOwnChanges;
    if (sscanf(entry->d_name, "%u_%u", &database, &sender) > 0 && database == MyDatabaseId) {
      RemoveSpool(static_cast<uint16_t>(sender));
    }
  }
  FreeDir(parent);
}

SpoolIdentity SpoolIdentityOf(Origin origin) {
  return {GetSystemIdentifier(), origin.site};
}

Result<std::unique_ptr<Spool>> OpenSpool(uint16_t sender, Origin origin, uint64_t max_bytes) {
  char directory[MAXPGPATH];
  SpoolDirectory(sender, directory);
  SpoolOptions options;
  options.max_bytes = max_bytes;
  options.peer_max_bytes = max_bytes;
  options.keep_behind_damage = sender == kOwnChanges;  // a peer sends its changes again
  Status made = PosixFileSystem().MakeDirectory(kSpoolParent);
  if (!made.ok()) {
    return made;
  }
  return Spool::Open(PosixFileSystem(), directory, SpoolIdentityOf(origin).group_id, origin,
                     options, {});
}

Result<SpoolExtent> ExtentOf(SpoolReader& reader) {
  SpoolExtent extent;
  Status sought = reader.SeekBehind(0);
  if (!sought.ok()) {
    return sought.sqlstate() == kErrFileMissing ? Result<SpoolExtent>(extent) : sought;
  }
  Result<std::vector<SpooledTransaction>> first = ReadSound(reader, 1);
  if (!first.ok() || first.value().empty()) {
    return first.ok() ? Result<SpoolExtent>(extent) : first.status();
  }
  const std::string& oldest = first.value().front().bytes;
  Result<uint64_t> from = WholeBehind(oldest);
  if (!from.ok()) {
    return from.status();
  }
  extent.from = from.value();
  sought = reader.SeekBehind(UINT64_MAX);
  Result<std::optional<BatchHeader>> last =
      sought.ok() ? LastBatch(reader) : Result<std::optional<BatchHeader>>(sought);
  if (!last.ok()) {
    return last.status();
  }
  const BatchHeader newest = last.value().value_or(PeekBatch(oldest).value());
  extent.to = newest.unfinished ? newest.from : newest.to;
  return extent;
}

}  // namespace pgquorum::replication::server

// Up to where this site has another one's changes; or from where on it could give them to others.
PGQUORUM_FUNCTION(pgquorum_received_of) {
  using namespace pgquorum;
  using namespace pgquorum::replication;
  using namespace pgquorum::replication::server;
  auto site = static_cast<uint16_t>(PG_GETARG_INT32(0));
  bool newest = PG_GETARG_BOOL(1);
  SpoolExtent there = pg::Boundary([&]() -> Result<SpoolExtent> {
    char directory[MAXPGPATH];
    SpoolDirectory(site, directory);
    Origin origin{SiteId(site), 1};
    SpoolReader reader(PosixFileSystem(), directory, SpoolIdentityOf(origin), origin, 1);
    return ExtentOf(reader);
  });
  if (!newest) {
    if (there.to == 0) {
      PG_RETURN_NULL();
    }
    PG_RETURN_LSN(there.from);
  }
  char name[NAMEDATALEN];
  OriginName(site, name, sizeof(name));
  RepOriginId known = replorigin_by_name(name, true);
  PG_RETURN_LSN(
      Max(there.to, known == InvalidRepOriginId ? 0 : replorigin_get_progress(known, true)));
}
