// Keeps the coordinator's standbys from using a group with outdated catalogs (docs/design/0062).
//
// A group admits one version. The primary replaces it before a catalog change, and publishes the
// new one in its WAL when no change is running. So a standby that knows it has every change.
#pragma once

#include <cstdint>

#include "sharding/group_set.h"

namespace pgquorum::sharding {

// A session of the primary.
class ChangeHost {
 public:
  // Shared, until the transaction ends.
  virtual void LockChanges() = 0;
  // The groups whose version a standby may know.
  virtual GroupSet AnnouncedGroups() = 0;
  // Returns when the transactions that the group had admitted have ended.
  virtual void Revoke(int group) = 0;

 protected:
  ~ChangeHost() = default;
};

// Before the change reads a row.
void PrepareChange(ChangeHost& host);

// The resolver.
class PublicationHost {
 public:
  // The group's version if it is not the published one; else 0.
  virtual uint64_t UnpublishedVersion(int group) = 0;
  // Adds it to AnnouncedGroups() and commits, excluding LockChanges(). False if that is held.
  virtual bool Announce(int group) = 0;
  virtual void Store(int group, uint64_t version) = 0;

 protected:
  ~PublicationHost() = default;
};

void PublishVersion(PublicationHost& host, int group);

// A group's backend.
class AdmissionHost {
 public:
  // Until the transaction ends at most. Revoke() waits for those who have it.
  virtual void SetAdmitted(bool admitted) = 0;
  virtual uint64_t Version() = 0;

 protected:
  ~AdmissionHost() = default;
};

bool Admit(AdmissionHost& host, uint64_t presented);

// A standby has no two-phase commit, and must not wait at one group with locks at another. `held`:
// where its transaction has anything.
bool StandbyMayUse(int group, GroupSet held);

}  // namespace pgquorum::sharding

#include "base/pure.h"
