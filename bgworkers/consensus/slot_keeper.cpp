#include "bgworkers/consensus/slot_keeper.h"

#include <algorithm>
#include <utility>

#include "bgworkers/consensus/postgres/postgres_logical.h"
#include "bgworkers/consensus/postgres/postgres_slots.h"
#include "cluster/failover/feature_level.h"
#include "pgcommon/pg.h"

namespace pgquorum::consensus {
namespace {

// How far a slot's recorded position may trail the real one.
constexpr failover::TimeNs kRoundInterval = 1000 * failover::kMs;

void WarnOfLostSlot(const char* kind, const std::string& name, const Status& why) {
  ereport(WARNING, (errmsg("pgquorum: %s slot \"%s\" does not follow to this node: %s", kind,
                           name.c_str(), why.message().c_str()),
                    errhint("Create the slot again and synchronize its consumer anew.")));
}

// A primary of an older release leaves the records as they are, so the setting has a say too.
slots::PhysicalSlots FollowedPhysicalSlots(const failover::ClusterState& cluster) {
  const std::set<std::string> names = slots::ParseSlotNames(cluster.settings().failover_slots);
  slots::PhysicalSlots followed = slots::RecordedPhysicalSlots(cluster.records());
  std::erase_if(followed, [&](const auto& slot) { return !names.contains(slot.first); });
  return followed;
}

}  // namespace

std::optional<failover::PutRecord> SlotKeeper::Step(const failover::ClusterState& cluster,
                                                    const failover::PeerViews& peers,
                                                    failover::TimeNs now) {
  if (writing_ || facts_.witness || !SlotsUsable().ok()) {
    return std::nullopt;
  }
  if (!target_) {
    const std::set<std::string> names = slots::ParseSlotNames(cluster.settings().failover_slots);
    // A new slot does not wait for the next round.
    const std::size_t local_count =
        ReadLogicalSlots(names).size() + ReadPhysicalSlots(names).size();
    if (now < round_due_ && local_count == local_count_) {
      return std::nullopt;
    }
    round_due_ = now + kRoundInterval;
    local_count_ = local_count;
    obstacle_.clear();
    const failover::Appointment& appointment = cluster.appointment();
    if (appointment.node == self_ && appointment.settled && facts_.gate_open) {
      BeginRound(cluster, peers, names);
    } else if (appointment.node != self_ && appointment.settled) {
      Follow(cluster, names);
      FollowPhysical(cluster);
    } else {
      Report(RetainPhysical(FollowedPhysicalSlots(cluster)));
    }
  }
  std::optional<failover::PutRecord> write =
      target_ ? slots::NextWrite(cluster.records(), *target_, physical_target_) : std::nullopt;
  if (write) {
    write->epoch = target_epoch_;
    writing_ = true;
  } else {
    target_.reset();
  }
  return write;
}

void SlotKeeper::Written(const Status& outcome) {
  writing_ = false;
  if (!outcome.ok()) {
    target_.reset();
    Report(outcome);
  }
}

void SlotKeeper::BeginRound(const failover::ClusterState& cluster, const failover::PeerViews& peers,
                            const std::set<std::string>& names) {
  const slots::SlotStates recorded = slots::RecordedSlots(cluster.records());
  Report(Retain(recorded, ReadLogicalSlots(names)));
  // Read after the holder was placed: a state is safe only if nothing that it needs was unprotected
  // at any moment.
  const slots::Horizon held = HeldHorizon();
  target_.emplace();
  target_epoch_ = cluster.appointment().epoch;
  for (auto& [name, state] : ReadLogicalSlots(names)) {
    state.timeline = cluster.appointment().timeline;
    state.generation = target_epoch_.generation;
    const Status read = ReadSlotFiles(state);
    Report(read);
    if (read.ok() && held.Covers(state)) {
      target_->emplace(name, std::move(state));
    } else if (recorded.contains(name)) {
      target_->emplace(name, recorded.at(name));
    }
  }
  physical_target_ = ReadPhysicalSlots(names);
  slots::PhysicalSlots retained = FollowedPhysicalSlots(cluster);
  // A member of an older release would retain nothing for a further slot, and as the primary would
  // neither create it nor move its record.
  if (failover::HasDataMemberBelow(failover::kPhysicalSlotsLevel, cluster, peers)) {
    std::erase_if(physical_target_,
                  [&](const auto& slot) { return !retained.contains(slot.first); });
  }
  // Should this node be replaced, its holder must cover what its successor restores.
  for (const auto& [name, restart] : physical_target_) {
    retained[name] = retained[name] ? std::min(retained[name], restart) : restart;
  }
  Report(RetainPhysical(retained));
}

void SlotKeeper::Follow(const failover::ClusterState& cluster, const std::set<std::string>& names) {
  const slots::SlotStates recorded = slots::RecordedSlots(cluster.records());
  Report(Retain(recorded, {}));
  // Left from this node's time as the primary.
  for (const auto& [name, state] : ReadLogicalSlots(names)) {
    Report(DropSlot(name));
  }
  for (const auto& [name, state] : recorded) {
    std::string why = WhyNotRestorable(state, cluster, false);
    if (why.empty() && FreeSlots() < static_cast<int>(recorded.size())) {
      why = "max_replication_slots is too low";
    }
    if (!why.empty()) {
      obstacle_ = "it could not take over logical slot \"" + name + "\": ";
      obstacle_ += why;
      return;
    }
  }
}

void SlotKeeper::FollowPhysical(const failover::ClusterState& cluster) {
  const slots::PhysicalSlots followed = FollowedPhysicalSlots(cluster);
  Report(RetainPhysical(followed));
  const std::size_t needed = followed.size() + slots::RecordedSlots(cluster.records()).size();
  for (const auto& [name, restart] : followed) {
    // Left from this node's time as the primary. One that is in use stays.
    const bool dropped = DropSlot(name).ok();
    std::string why = WhyNotRestorable(restart);
    if (why.empty() && dropped && FreeSlots() < static_cast<int>(needed)) {
      why = "max_replication_slots is too low";
    }
    if (!why.empty() && obstacle_.empty()) {
      obstacle_ = "it could not take over physical slot \"" + name + "\": ";
      obstacle_ += why;
    }
  }
}

void SlotKeeper::RestorePhysical(const failover::ClusterState& cluster) {
  const slots::PhysicalSlots followed = FollowedPhysicalSlots(cluster);
  Report(RetainPhysical(followed));
  for (const auto& [name, restart] : followed) {
    if (!ReadPhysicalSlots({name}).empty()) {
      continue;
    }
    // The consumer may have received WAL that the failover discards.
    const std::string why = WhyNotRestorable(restart);
    const Status status = why.empty() ? PlaceSlot(name, std::min(restart, facts_.history.end))
                                      : Status::Error("55000", why);
    if (!status.ok()) {
      WarnOfLostSlot("physical", name, status);
    }
  }
}

Status SlotKeeper::RetainPhysical(const slots::PhysicalSlots& slots) const {
  if (!facts_.history.end) {
    return Status::Ok();  // not known yet; the holder stays as it is
  }
  const failover::Lsn horizon = slots::PhysicalHorizon(slots, facts_.wal_floor, facts_.history.end);
  return horizon ? PlaceSlot(slots::kPhysicalHolderSlot, horizon)
                 : DropSlot(slots::kPhysicalHolderSlot);
}

std::string SlotKeeper::WhyNotRestorable(failover::Lsn physical_restart) const {
  return physical_restart && physical_restart < facts_.wal_floor
             ? "the consumer still needs WAL that this node does not have"
             : "";
}

void SlotKeeper::Restore(const failover::ClusterState& cluster) {
  RestorePhysical(cluster);
  const slots::SlotStates recorded = slots::RecordedSlots(cluster.records());
  if (recorded.empty()) {
    return;
  }
  Report(Retain(recorded, {}));
  for (const auto& [name, state] : recorded) {
    // A primary that has only restarted has the slot itself.
    const slots::SlotStates local = ReadLogicalSlots({name});
    if (!local.empty() && !slots::XidPrecedes(local.at(name).catalog_xmin, state.catalog_xmin)) {
      continue;
    }
    Status status = local.empty() ? Status::Ok() : DropSlot(name);
    if (const std::string why = WhyNotRestorable(state, cluster, true); !why.empty()) {
      status = Status::Error("55000", why);
    }
    if (status.ok()) {
      status = CreateLogicalSlot(name, state);
    }
    if (!status.ok()) {
      WarnOfLostSlot("logical", name, status);
    }
  }
}

Status SlotKeeper::Retain(const slots::SlotStates& recorded, const slots::SlotStates& local) const {
  slots::Horizon horizon;
  for (const slots::SlotStates* states : {&recorded, &local}) {
    for (const auto& [name, state] : *states) {
      horizon.Include(state);
    }
  }
  if (!horizon.restart || !WalIsLogical()) {
    return Hold({});
  }
  // Below the floor, max_slot_wal_keep_size would invalidate the holder again and again.
  horizon.restart = std::max(horizon.restart, facts_.wal_floor);
  return Hold(horizon);
}

std::string SlotKeeper::WhyNotRestorable(const slots::SlotState& state,
                                         const failover::ClusterState& cluster,
                                         bool promoting) const {
  const Result<failover::Lsn> mapping = OldestMapping(state.restart);
  if (!mapping.ok()) {
    return mapping.status().message();
  }
  return slots::WhyNotRestorable(
      state, {WalIsLogical(), facts_.wal_floor, mapping.value(),
              cluster.appointment().epoch.generation, facts_.history, promoting});
}

void SlotKeeper::Report(const Status& status) {
  if (!status.ok() && status.message() != last_error_) {
    last_error_ = status.message();
    ereport(LOG, (errmsg("pgquorum: failover slots: %s", last_error_.c_str())));
  }
}

}  // namespace pgquorum::consensus
