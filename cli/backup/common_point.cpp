#include "cli/backup/common_point.h"

#include <algorithm>
#include <map>
#include <sstream>

#include "backup/text.h"
#include "cli/backup/recovery.h"
#include "cli/backup/scratch.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

using backup::Lsn;
using backup::WalEvent;

constexpr std::string_view kMemberPrefix = "shard:";
constexpr std::string_view kCoordinatorMember = "coordinator";
// More than the record of a restore point takes, with the header of a page.
constexpr uint64_t kPointRecordBytes = 256;
// How far past a target the list of an earlier point is looked for.
constexpr uint64_t kListSegments = 8;

struct PointMembers {
  std::size_t count = 0;
  std::map<std::string, Lsn> by_cluster_id;
};

// Gets the restore points of a coordinator, the newest first.
class PointReader {
 public:
  // The clusters of a common point; none for any other.
  std::map<std::string, Lsn> Read(const WalEvent& point) {
    if (point.name.starts_with(kMemberPrefix)) {
      NoteMember(point.name.substr(kMemberPrefix.size()));
      return {};
    }
    const auto list = lists_.upper_bound(point.lsn);
    if (list == lists_.end()) {
      return {};
    }
    const PointMembers members = list->second;
    lists_.erase(list, lists_.end());
    return members.count == members.by_cluster_id.size() ? members.by_cluster_id
                                                         : std::map<std::string, Lsn>();
  }

 private:
  void NoteMember(const std::string& text) {
    std::istringstream words(text);
    std::string end_text;
    std::size_t count = 0;
    std::string cluster_id;
    std::string lsn_text;
    words >> end_text >> count >> cluster_id >> lsn_text;
    const std::optional<Lsn> end = backup::ParseLsn(end_text);
    if (const std::optional<Lsn> lsn = backup::ParseLsn(lsn_text); end && lsn) {
      lists_[*end].count = count;
      lists_[*end].by_cluster_id[cluster_id] = *lsn;
    }
  }

  std::map<Lsn, PointMembers> lists_;  // by the end of their point
};

class GroupArchives {
 public:
  GroupArchives(const PgBackRest& coordinator, const std::string& location, const Secrets& secrets,
                std::string_view listing)
      : coordinator_(coordinator), location_(location), secrets_(secrets) {
    while (!listing.empty()) {
      stanzas_.emplace_back(backup::TakeLine(listing));
    }
  }

  // 22023 if a cluster cannot be restored to it.
  Result<CommonPoint> Resolve(const WalEvent& event, const std::map<std::string, Lsn>& members) {
    CommonPoint point = {event.name, event.time_us, {}};
    for (const auto& [id, lsn] : members) {
      if (id == kCoordinatorMember) {
        point.clusters.insert(point.clusters.begin(), {coordinator_.stanza(), lsn});
        continue;
      }
      const Result<std::string> stanza = FindStanza(id, event.name, lsn);
      if (!stanza.ok()) {
        return stanza.status();
      }
      point.clusters.push_back({stanza.value(), lsn});
    }
    return point;
  }

 private:
  struct Archive {
    Scratch scratch;
    PgBackRest repository;
    backup::Catalog catalog;
    backup::ClusterDescription description;
  };

  // The cluster's own stanza, one that it has adopted, or one of the other cluster of its pair.
  Result<std::string> FindStanza(const std::string& id, const std::string& point, Lsn lsn) {
    Status status = WrongState("the repository has no backups of the shard groups in cluster " + id)
                        .WithHint(
                            "If they are in another, or have another passphrase, restore each "
                            "cluster by itself: docs/sharding/backups.md.");
    const auto is_own = [&id](const std::string& stanza) { return stanza.ends_with(id); };
    const std::optional<uint64_t> number = backup::ParseUnsigned(id, 16);
    std::partition(stanzas_.begin(), stanzas_.end(), is_own);  // then the others are seldom read
    for (const std::string& stanza : stanzas_) {
      if (!archives_.contains(stanza)) {
        archives_.emplace(stanza, Open(stanza));
      }
      const Result<Archive>& archive = archives_.at(stanza);
      if (is_own(stanza) || (archive.ok() && (archive.value().description.cluster_id == number ||
                                              archive.value().description.partner_id == number))) {
        status = archive.ok() ? HasPoint(archive.value(), point, lsn) : archive.status();
        if (status.sqlstate() != kInvalidArgument) {
          return status.ok() ? Result<std::string>(stanza) : status;
        }
      }
    }
    return status;
  }

  Result<Archive> Open(const std::string& stanza) const {
    Result<Scratch> scratch = Scratch::Create(coordinator_.scratch());
    const Result<PgBackRest> repository =
        scratch.ok() ? PgBackRest::Open(location_, stanza, secrets_, scratch.value().path())
                     : scratch.status();
    const Result<backup::Catalog> catalog =
        repository.ok() ? repository.value().ReadCatalog() : repository.status();
    if (!catalog.ok()) {
      return catalog.status();
    }
    const auto read = repository.value().ReadDescription(catalog.value(), kEndOfTime);
    const auto description = read.ok() ? read.value() : std::nullopt;
    return Archive{std::move(scratch).value(), repository.value(), catalog.value(),
                   description.value_or(backup::ClusterDescription())};
  }

  // After a failover that lost the point, its LSN names other WAL.
  static Status HasPoint(const Archive& archive, const std::string& name, Lsn end) {
    const backup::Catalog& catalog = archive.catalog;
    const Lsn from = end - kPointRecordBytes;
    bool found = false;
    Status read;
    for (const backup::BackupSet& set : catalog.backups) {
      if (set.stop <= from && end <= set.wal_end) {
        read = ScanForwards(catalog, ArchiveReader(archive.repository, catalog), from, set.wal_end,
                            [&](const WalEvent& event) {
                              found = event.lsn < end && event.name == name;
                              return !found && event.lsn < end;
                            });
        break;
      }
    }
    if (found || (!read.ok() && read.sqlstate() != kDataCorrupted)) {
      return read;
    }
    return InvalidArgument("the backups of " + archive.repository.stanza() +
                           " do not reach restore point \"" + name + "\"")
        .WithDetail(read.message());
  }

  const PgBackRest& coordinator_;
  const std::string& location_;
  const Secrets& secrets_;
  std::vector<std::string> stanzas_;
  std::map<std::string, Result<Archive>> archives_;  // by stanza
};

Status NoCommonPoint() {
  return InvalidArgument("no common restore point of a coordinator and its groups was found")
      .WithHint(
          "--stanza must name the coordinator, and --to must not lie before its first point.");
}

Result<CommonPoint> SearchCommonPoint(const PgBackRest& coordinator, const backup::Catalog& catalog,
                                      GroupArchives& groups, const std::string& name, Lsn last) {
  Result<CommonPoint> result = NoCommonPoint();
  bool searches = true;
  PointReader reader;
  const auto visit = [&](const WalEvent& event) {
    if (event.kind != WalEvent::Kind::kRestorePoint) {
      return true;
    }
    const std::map<std::string, Lsn> members = reader.Read(event);
    if (name.empty() ? members.empty() || event.lsn > last : event.name != name) {
      return true;
    }
    result = members.empty()
                 ? InvalidArgument("restore point \"" + name +
                                   "\" is not known to "
                                   "have been made at shard groups")
                       .WithHint("Restore each cluster by itself: docs/sharding/backups.md.")
                 : groups.Resolve(event, members);
    searches = name.empty() && result.status().sqlstate() == kInvalidArgument;
    if (searches) {
      Warn(result.status().message() + "; looking for an earlier one");
    }
    return searches;
  };
  const uint64_t size = catalog.segment_size;
  const std::vector<backup::RecoveryWindow> windows = RecoveryWindows(catalog.backups);
  for (auto window = windows.rbegin(); searches && window != windows.rend(); ++window) {
    Lsn end = window->last->wal_end;
    end = name.empty() ? std::min(end, archive::SegmentStart(last, size) + kListSegments * size)
                       : end;
    if (const Status read = ScanBackwards(catalog, ArchiveReader(coordinator, catalog),
                                          window->first->stop, end, visit);
        !read.ok()) {
      return read;
    }
  }
  return result;
}

}  // namespace

Result<CommonPoint> FindCommonPoint(const Installation& installation, const PgBackRest& coordinator,
                                    const std::string& location, const Secrets& secrets,
                                    const backup::Target& target) {
  const Result<Recovery> alone = Recovery::Plan(installation, coordinator, target);
  const Result<backup::Catalog> catalog = alone.ok() ? coordinator.ReadCatalog() : alone.status();
  const Result<std::string> stanzas =
      catalog.ok() ? coordinator.Call({"repo-ls", "backup"}, "read the repository")
                   : catalog.status();
  if (!stanzas.ok()) {
    return stanzas.status();
  }
  GroupArchives groups(coordinator, location, secrets, stanzas.value());
  const backup::StopPoint& stop = alone.value().plan().stop;
  return SearchCommonPoint(coordinator, catalog.value(), groups,
                           target.kind == backup::Target::Kind::kName ? target.text : "",
                           stop.inclusive ? stop.lsn : stop.lsn - uint64_t{1});
}

}  // namespace pgquorum::cli
