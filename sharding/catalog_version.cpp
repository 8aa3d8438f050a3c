#include "sharding/catalog_version.h"

#include "sharding/standby_bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {

void PrepareChange(ChangeHost& host) {
  if (!PGQUORUM_STANDBY_BUG(kPublishedDuringChange)) {
    host.LockChanges();
  }
  for (const int group : host.AnnouncedGroups()) {
    host.Revoke(group);
  }
}

// The version is read first: a change that begins after the announcement replaces it.
void PublishVersion(PublicationHost& host, int group) {
  if (const uint64_t version = host.UnpublishedVersion(group);
      version != 0 && host.Announce(group)) {
    host.Store(group,
               PGQUORUM_STANDBY_BUG(kVersionReadLate) ? host.UnpublishedVersion(group) : version);
  }
}

bool Admit(AdmissionHost& host, uint64_t presented) {
  host.SetAdmitted(!PGQUORUM_STANDBY_BUG(kNotDrained));
  if (presented == host.Version() || PGQUORUM_STANDBY_BUG(kVersionIgnored)) {
    return true;
  }
  host.SetAdmitted(false);
  return false;
}

bool StandbyMayUse(int group, GroupSet held) {
  return (held - GroupSet::Of(group)).empty() || PGQUORUM_STANDBY_BUG(kSecondGroup);
}

}  // namespace pgquorum::sharding
