// SQL area "fusion": the views of instances.
#include "pgcommon/pg.h"

extern "C" {
#include "storage/proc.h"
}

#include "cachefusion/storage/frame_access.h"
#include "pgcommon/rows.h"
#include "extension/fusion/engine/engine.h"
#include "extension/fusion/instance/member.h"
#include "pgcommon/boundary.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::api {
namespace {

struct PlainRoster {
  std::array<fusion::RosterEntry, fusion::Roster::kMaxEntries> entries;
  std::size_t size = 0;
  fusion::Incarnation primary;
};

PlainRoster ReadRoster() {
  PlainRoster plain;
  pg::Boundary([&] {
    if (const Result<fusion::Roster> roster = fusion::server::AppliedRoster(); roster.ok()) {
      std::copy(roster.value().entries.begin(), roster.value().entries.end(),
                plain.entries.begin());
      plain.size = roster.value().entries.size();
      plain.primary = roster.value().primary;
    }
  });
  return plain;
}

const char* LifeStateName(const fusion::RosterEntry& entry) {
  if (entry.live()) {
    return entry.state == fusion::LifeState::kMember ? "member" : "evicted";
  }
  return entry.resolved ? "retiring" : "recovering";
}

void PutMembers(ReturnSetInfo* rows) {
  const PlainRoster roster = ReadRoster();
  const fusion::server::MemberMemory& member = fusion::server::Member();
  for (const fusion::RosterEntry& entry : std::span(roster.entries.data(), roster.size)) {
    const shared::MemberView* node = fusion::server::FindNode(entry.node);
    Row row;
    row.Int(entry.instance.value());
    row.Text(node != nullptr ? node->name.view() : "");
    row.Long(entry.incarnation.value());
    row.Text(LifeStateName(entry));
    row.Bool(entry.live() && entry.incarnation == roster.primary);
    row.Int(entry.port);
    row.Bool(member.joined.load() && entry.incarnation == member.self.incarnation);
    row.Int(entry.virtual_nodes());
    row.PutInto(rows);
  }
}

// A power of two; 0 without any wait.
uint64_t BoundOfP99(const fusion::GrantCounters& counters) {
  const uint64_t all = counters.count.load();
  uint64_t seen = 0;
  for (std::size_t bits = 0; all != 0 && bits < counters.by_bit_width.size(); ++bits) {
    seen += counters.by_bit_width[bits].load();
    if (seen * 100 >= all * 99) {
      return uint64_t{1} << bits;
    }
  }
  return 0;
}

void PutTransfers(ReturnSetInfo* rows, const fusion::ServiceCounters& counters) {
  constexpr std::array<const char*, fusion::kGrantKinds> kKinds = {"local", "disk", "shared",
                                                                   "exclusive", "upgrade"};
  for (std::size_t kind = 0; kind < kKinds.size(); ++kind) {
    Row row;
    row.Text(kKinds[kind]);
    row.Long(counters.grants[kind].count.load());
    row.Long(counters.grants[kind].total_us.load());
    row.LongOrNull(BoundOfP99(counters.grants[kind]));
    row.PutInto(rows);
  }
}

void PutService(ReturnSetInfo* rows, const fusion::ServiceCounters& c) {
  Row row;
  row.Long(c.epoch.load());
  row.Bool(c.frozen.load());
  for (const std::atomic<uint64_t>* counter :
       {&c.pages_sent, &c.flushes_for_pages, &c.past_images, &c.directory_entries, &c.remastered,
        &c.deadlocks, &c.messages_sent, &c.bytes_sent, &c.unacknowledged, &c.pages_to_recover,
        &c.pages_recovered, &c.query_workers, &c.global_locks, &c.lock_waits}) {
    row.Long(counter->load());
  }
  row.Bool(c.recovery_overdue.load());
  for (const std::atomic<uint64_t>& sent : c.sent_by_writers) {
    row.Long(sent.load());
  }
  row.Long(c.past_image_transfers.load());
  row.Long(fusion::server::Member().query_leaders.load());
  row.PutInto(rows);
}

void PutBlockModes(ReturnSetInfo* rows, const fusion::FrameAccess& frames) {
  constexpr std::array<const char*, 4> kModes = {"Null", "Shared", "Exclusive", "Protected"};
  std::array<uint64_t, kModes.size()> counts = {};
  for (uint32_t frame = 0; frame < frames.frame_count(); ++frame) {
    ++(frames.IsDemanded(frame) ? counts.back()
                                : counts[static_cast<std::size_t>(frames.ModeOf(frame))]);
  }
  for (std::size_t mode = 0; mode < kModes.size(); ++mode) {
    Row row;
    row.Text(kModes[mode]);
    row.Long(counts[mode]);
    row.PutInto(rows);
  }
}

void PutWaits(ReturnSetInfo* rows) {
  const std::span<fusion::ServiceSlot> slots = fusion::server::ServiceMemoryHere().slots;
  for (std::size_t process = 0; process < slots.size(); ++process) {
    const fusion::ServiceSlot& slot = slots[process];
    const bool for_row = slot.wait.load() != 0;
    const fusion::InstanceId holder = fusion::TxWord(slot.holder.load()).instance();
    if (for_row ? holder == fusion::server::Member().self.instance : !slot.AwaitsLock()) {
      continue;
    }
    Row row;
    row.Int(ProcGlobal->allProcs[process].pid);
    row.Text(!for_row ? "advisory" : fusion::TxWord(slot.holder.load()).group() ? "table" : "row");
    if (for_row) {
      row.Int(holder.value());
    } else {
      row.Null();
    }
    row.PutInto(rows);
  }
}

Datum CounterRows(FunctionCallInfo fcinfo,
                  void (*put)(ReturnSetInfo*, const fusion::ServiceCounters&)) {
  ReturnSetInfo* rows = BeginRows(fcinfo);
  if (fusion::server::IsInstance() && fusion::server::Member().joined.load()) {
    put(rows, fusion::server::Member().service.counters);
  }
  return 0;
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_members) {
  ReturnSetInfo* rows = pgquorum::api::BeginRows(fcinfo);
  if (pgquorum::fusion::server::IsInstance()) {
    pgquorum::api::PutMembers(rows);
  }
  return 0;
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_lock_waits) {
  ReturnSetInfo* rows = pgquorum::api::BeginRows(fcinfo);
  if (pgquorum::fusion::server::IsInstance()) {
    pgquorum::api::PutWaits(rows);
  }
  return 0;
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_block_modes) {
  ReturnSetInfo* rows = pgquorum::api::BeginRows(fcinfo);
  if (pgquorum::fusion::server::Engine* engine = pgquorum::fusion::server::UseIfOpen()) {
    pgquorum::api::PutBlockModes(rows, pgquorum::fusion::FrameAccess(engine->storage));
  }
  return 0;
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_transfers) {
  return pgquorum::api::CounterRows(fcinfo, pgquorum::api::PutTransfers);
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_service) {
  return pgquorum::api::CounterRows(fcinfo, pgquorum::api::PutService);
}
