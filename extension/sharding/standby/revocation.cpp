#include "extension/sharding/standby/revocation.h"

#include "extension/sharding/session/link.h"
#include "extension/sharding/session/remote_error.h"
#include "extension/sharding/standby/versions.h"
#include "extension/sharding/workers/worker.h"
#include "pgcommon/ask.h"
#include "sharding/catalog_version.h"

extern "C" {
#include "commands/dbcommands.h"
}

namespace pgquorum::sharding {
namespace {

class SessionChange final : public ChangeHost {
 public:
  void LockChanges() override {
    const LOCKTAG tag = CatalogChangeTag(ChangeReach::kDatabase);
    ForTransaction([&] { LockAcquire(&tag, RowExclusiveLock, false, false); });
  }

  // The standbys of a former coordinator are fenced with it.
  GroupSet AnnouncedGroups() override {
    const PublishedVersions versions = ReadVersions();
    GroupSet groups;
    for (const int group : KnownGroups()) {
      if (versions[static_cast<Size>(group)].coordinator == Self().id &&
          !GroupSet{OwnSlot().revoked}.Has(group)) {
        groups.Add(group);
      }
    }
    return groups;
  }

  void Revoke(int group) override {
    constexpr long kDrainedMs = 10'000;
    constexpr long kPauseMs = 50;
    RequirePrimary();
    static Link link;  // the next call closes what an error leaves
    const char* name = AddressOf(group).name;
    const char* call = psprintf("SELECT pgquorum_internal.shard_revoke_version(%d)", LockTimeout);
    for (const Stopwatch waited = Stopwatch::Started();; Nap(kPauseMs)) {
      StringInfo failures = makeStringInfo();
      const bool answered =
          link.OpenGroup(group, failures) && (link.Run(call, kDrainedMs) || link.is_open());
      const bool revoked = answered && link.succeeded();
      link.Disconnect();
      if (revoked) {
        break;
      }
      if (answered) {
        RaiseRemoteError(link.result(), name);
      }
      if (waited.HasRun(*Preloaded().timeout_ms)) {
        ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                        errmsg("could not reach the primary of shard group \"%s\"", name),
                        errdetail("It must stop serving the coordinator's standbys first."),
                        errdetail_log("%s", pchomp(failures->data)),
                        errhint("See system.shard_groups and the server log.")));
      }
    }
    OwnSlot().revoked |= GroupSet::Of(group).bits;
  }
};

// This database need not have the extension.
void RevokeInOtherDatabases() {
  const char* ids = pg::QueryAsSuperuser(
      "SELECT pg_catalog.string_agg(d.oid::pg_catalog.text, ' ') FROM pg_catalog.pg_database d, "
      "pg_catalog.aclexplode(datacl) WHERE datconnlimit OPERATOR(pg_catalog.<>) '-2' AND grantee "
      "OPERATOR(pg_catalog.=) pg_catalog.to_regrole('pgquorum_coordinator')");
  for (char* rest = nullptr; ids != nullptr && *ids != '\0'; ids = rest) {
    const auto database = static_cast<Oid>(strtoul(ids, &rest, 10));
    if (const char* name = database == MyDatabaseId ? nullptr : get_database_name(database)) {
      // Any catalog change does, and this one needs no function of ours.
      AskDatabase(name, "LOCK TABLE pg_catalog.pg_am IN SHARE MODE");
    }
  }
}

}  // namespace

void BeginCatalogChange(ChangeReach reach) {
  if (FindBridge() == nullptr || !IsUnderPostmaster || IsBinaryUpgrade) {
    return;
  }
  SessionChange change;
  PrepareChange(change);
  if (reach == ChangeReach::kServer) {
    RevokeInOtherDatabases();
  }
}

}  // namespace pgquorum::sharding
