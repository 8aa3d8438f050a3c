#include "extension/sharding/standby/admission.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/shard/branches.h"
#include "extension/sharding/shard/server.h"
#include "sharding/catalog_version.h"

extern "C" {
#include "utils/timestamp.h"
}

#include <cinttypes>

namespace pgquorum::sharding {
namespace {

int g_standby_timeout_ms = 0;

// Databases that share a slot only revoke each other's versions.
AdmissionSlot& OwnAdmission() {
  return Shared().admissions[MyDatabaseId % Shared().admissions.size()];
}

class GroupAdmission final : public AdmissionHost {
 public:
  void SetAdmitted(bool admitted) override {
    ForTransaction([&] { SetLock(TagOf(LockKind::kAdmitted), AccessShareLock, admitted); });
  }

  // It starts at random, so no restart, failover or copy admits an earlier one.
  uint64_t Version() override {
    if (uint64_t none = 0, first = 0; OwnAdmission().version == 0) {
      if (!pg_strong_random(&first, sizeof first)) {
        elog(ERROR, "could not generate a catalog version");
      }
      OwnAdmission().version.compare_exchange_strong(none, first / 4 + 1);
    }
    return OwnAdmission().version;
  }
};

bool IsAdmitted() {
  return compat::HoldsLock(TagOf(LockKind::kAdmitted), AccessShareLock);
}

bool WritesForStandby() {
  return TransactionIdIsValid(GetTopTransactionIdIfAny()) && IsAdmitted();
}

}  // namespace

void AdmitStandby(int timeout_ms, uint64 version) {
  g_standby_timeout_ms = timeout_ms;
  if (GroupAdmission host; !IsAdmitted() && !Admit(host, version)) {
    // Routine, so it stays out of the log.
    set_config_option("log_min_messages", "fatal", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true,
                      0, false);
    ereport(ERROR, (errcode(kOutdatedStandby), errmsg("the catalog version is outdated")));
  }
}

void OrderCommitOfStandby() {
  if (WritesForStandby()) {
    AwaitAllBranches(g_standby_timeout_ms);
  }
}

void NoteCommitOfStandby() {
  if (WritesForStandby()) {
    OwnAdmission().written_us = GetCurrentTimestamp();
  }
}

PGQUORUM_FUNCTION(pgquorum_shard_admission) {
  RequireServingPrimary();
  GroupAdmission host;
  uint64 version = host.Version();
  if (PG_GETARG_BOOL(0)) {
    version = ++OwnAdmission().version;
  }
  const int64 written_us = OwnAdmission().written_us;
  return CStringGetTextDatum(psprintf("%" PRIu64 " %" PRId64 " %" PRId64, version, written_us,
                                      GetCurrentTimestamp() - written_us));
}

}  // namespace pgquorum::sharding
