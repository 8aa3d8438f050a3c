// One process's steps in a catalog change (docs/design/0045); peers.cpp carries them to the other
// instances. On the primary:
//
//   BeginChange(); Announce(); wait for IsHeard(); commit and publish; Decide(); wait for
//   IsReplayed(); EndChange()
#pragma once

#include "base/atomics.h"
#include "cachefusion/bug.h"
#include "cachefusion/service/service_client.h"

namespace pgquorum::fusion {

class CatalogProtocol {
 public:
  explicit CatalogProtocol(ServiceClient& client)
      : client_(client), catalog_(client.shared().catalog), slot_(client.slot()) {}

  // Every dead life is resolved, and every instance follows this primary. Its tickets lie above
  // those of the last one, which gives all of them their outcome.
  void TakeOver(Epoch epoch) {
    const uint64_t ticket = epoch.value() << kTicketEpochShift;
    RaiseTo(catalog_.commits, ticket);
    RaiseTo(catalog_.decided, ticket);
    catalog_.owned.store(true);
    client_.WakeService();
  }
  // Grows with each takeover that this instance has heard of.
  uint64_t reign() const { return catalog_.decided.load() >> kTicketEpochShift; }
  bool owned() const { return catalog_.owned.load(); }

  // Joiners are admitted after the change.
  void BeginChange() {
    if (slot_.catalog_change.load() == 0) {
      Draw(catalog_.changes, slot_.catalog_change);
    }
  }
  uint64_t Announce() {
    const uint64_t ticket = Draw(catalog_.commits, slot_.catalog_commit);
    client_.WakeService();
    return ticket;
  }
  bool IsHeard(uint64_t ticket) const {
    return catalog_.commits_everywhere.load() >= ticket ||
           PGQUORUM_FUSION_BUG(kAnnouncementNotAwaited);
  }
  void Decide(uint64_t commit_lsn) {
    slot_.catalog_commit.store(0);
    AskForReplay(commit_lsn);
  }
  void AskForReplay(uint64_t lsn) {
    RaiseTo(catalog_.replay_wanted, lsn);
    client_.WakeService();
  }
  bool IsReplayed(uint64_t lsn) const { return catalog_.replayed_everywhere.load() >= lsn; }
  // Also after an abort, or without a change.
  void EndChange() {
    if (slot_.catalog_change.load() != 0) {
      slot_.catalog_commit.store(0);
      slot_.catalog_change.store(0);
      client_.WakeService();
    }
  }

  // On a standby that has replayed so far.
  bool IsAdmitted(uint32_t timeline, uint64_t replayed) const {
    const uint32_t wanted = catalog_.admitted_timeline.load();
    const bool reached =
        replayed >= catalog_.admitted_at.load() || PGQUORUM_FUSION_BUG(kAdmissionNotReplayed);
    return wanted != 0 && (timeline > wanted || (timeline == wanted && reached));
  }
  bool IsUndecided() const { return catalog_.announced.load() > catalog_.decided.load(); }
  // Of the commits that are announced now.
  Status AwaitOutcomes() {
    const uint64_t announced = catalog_.announced.load();
    return client_.AwaitProgress([&] { return catalog_.decided.load() >= announced; });
  }

 private:
  static constexpr int kTicketEpochShift = 32;

  // The bound comes first, so that the service misses no number.
  static uint64_t Draw(std::atomic<uint64_t>& last, std::atomic<uint64_t>& bound) {
    bound.store(last.load() + 1);
    return last.fetch_add(1) + 1;
  }

  ServiceClient& client_;
  CatalogShared& catalog_;
  ServiceSlot& slot_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
