#include "bgworkers/consensus/readiness.h"

#include <algorithm>
#include <vector>

#include "bgworkers/consensus/postgres/postgres_auth_files.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"
#include "base/storage/files.h"
#include "cluster/policy/failover_slots.h"
#include "cluster/policy/listen_policy.h"
#include "pgcommon/pg.h"
#include "pgcommon/standby_limits.h"

extern "C" {
#include "access/xlog.h"
#include "postmaster/postmaster.h"
#include "utils/guc.h"
}

namespace pgquorum::consensus {
namespace {

constexpr int kBytesPerMbShift = 20;

std::string InsufficientLimit(const PostgresFacts& pg) {
  const parameters::Limits own = pg::LimitsInForce();
  for (std::size_t i = 0; pg.in_recovery && i < own.size(); ++i) {
    if (own[i] < pg.control.limits[i]) {
      return std::string("replay is paused until it restarts with the primary's ") +
             parameters::kLimits[i].name + " = " + std::to_string(pg.control.limits[i]);
    }
  }
  return "";
}

// Each step of a failover is a reload of pgquorum.conf.
std::string ReloadObstacle(const ConfigFiles& files) {
  if (!files.error.empty()) {
    return "its configuration cannot be reloaded: " + files.error;
  }
  const bool included = files.Find("pgquorum.sync_generation") != nullptr;
  return included ? "" : "its pgquorum.conf is missing or damaged";
}

std::string ConnectionObstacle(const identity::Endpoint& address, bool tls) {
  std::string why = WhyNotListening(address.host, address.port, SettingInForce("listen_addresses"),
                                    PostPortNumber);
  if (!why.empty()) {
    return why;
  }
  if (tls && !EnableSSL) {
    return "ssl is off, so standbys cannot connect to it";
  }
  const Result<std::string> hba = identity::ReadFile(HbaFileName);
  if (hba.ok() && !MayAdmitStandbys(hba.value())) {
    return "pg_hba.conf has no replication entry, so standbys cannot connect to it";
  }
  return hba.ok() ? HbaObstacle(hba.value()) : "";
}

}  // namespace

std::string FindObstacle(const ConfigFiles& files, const PostgresFacts& pg,
                         const identity::Endpoint& address, bool tls) {
  std::string obstacle = ReloadObstacle(files);
  if (obstacle.empty()) {
    obstacle = ConnectionObstacle(address, tls);
  }
  if (obstacle.empty()) {
    obstacle = InsufficientLimit(pg);
  }
  // Leaves room for what the coordinator puts around it in a Raft entry.
  obstacle.resize(std::min<std::size_t>(obstacle.size(), failover::kMaxTextLength / 2));
  return obstacle;
}

std::string FindStaleSlot(const PostgresFacts& pg) {
  if (!pg.hot_standby_active) {
    return "";
  }
  const Result<std::vector<SlotFact>> listed = ListSlots();
  if (!listed.ok()) {
    return "";
  }
  const uint64_t kept_anyway = static_cast<uint64_t>(std::max(max_wal_size_mb, wal_keep_size_mb))
                               << kBytesPerMbShift;
  for (const SlotFact& slot : listed.value()) {
    const bool forgotten = slot.physical
                               ? !slot.name.starts_with(SlotName("")) && slot.active_pid == 0
                               : !slot.name.starts_with(kOwnSlotPrefix);
    const bool holder = slot.name == slots::kPhysicalHolderSlot;
    if ((forgotten || holder) && slot.restart &&
        slot.restart.value() + kept_anyway < pg.replay.end.value()) {
      const uint64_t held = pg.replay.end.value() - slot.restart.value();
      return std::string(slot.physical ? "physical" : "logical") + " replication slot \"" +
             slot.name + "\" holds back " + std::to_string(held >> kBytesPerMbShift) +
             " MB of WAL on this standby" + (holder ? " for a slot in system.failover_slots" : "");
    }
  }
  return "";
}

bool LacksStandbys(const PostgresFacts& pg, uint32_t needed) {
  const auto counts = [](const WalSenderFact& sender) {
    return sender.sync_priority > 0 && sender.state == WalSenderFact::State::kStreaming;
  };
  return !pg.in_recovery && std::ranges::count_if(pg.senders, counts) < needed;
}

}  // namespace pgquorum::consensus
