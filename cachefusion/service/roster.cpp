#include "cachefusion/service/roster.h"

#include <algorithm>

#include "base/bytes.h"
#include "cachefusion/wire/codec.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint8_t kRosterVersion = 2;  // 1 has no ring weights
constexpr uint8_t kRetiredBit = 4;
constexpr uint8_t kResolvedBit = 8;
constexpr uint8_t kStateBits = 3;

void WriteLife(ByteWriter& out, Incarnation life) {
  out.U32(static_cast<uint32_t>(life.value()));
}

RosterEntry ReadEntry(ByteReader& in, uint8_t version) {
  RosterEntry entry;
  entry.instance = InstanceId(in.U8());
  entry.incarnation = Incarnation(in.U32());
  const uint8_t flags = in.U8();
  entry.state = static_cast<LifeState>(flags & kStateBits);
  entry.retired = (flags & kRetiredBit) != 0;
  entry.resolved = (flags & kResolvedBit) != 0;
  entry.node = in.U32();
  entry.boot = in.U64();
  entry.kernel = in.U32();
  entry.lock_file = in.U64();
  entry.port = in.U16();
  in.Raw(entry.key.size()).copy(entry.key.data(), entry.key.size());
  entry.ring_weight = version == 1 ? uint8_t{0} : in.U8();
  if (!entry.instance || entry.instance.value() > kMaxInstances ||
      entry.state > LifeState::kFenced || flags >= 2 * kResolvedBit) {
    in.Fail();
  }
  return entry;
}

}  // namespace

const RosterEntry* Roster::Find(Incarnation life) const {
  const auto found = std::find_if(entries.begin(), entries.end(),
                                  [life](const RosterEntry& e) { return e.incarnation == life; });
  return found == entries.end() ? nullptr : &*found;
}

const RosterEntry* Roster::FindBoot(uint64_t boot) const {
  const auto found = std::find_if(entries.begin(), entries.end(),
                                  [boot](const RosterEntry& e) { return e.boot == boot; });
  return found == entries.end() ? nullptr : &*found;
}

Membership Roster::ToMembership() const {
  Membership membership;
  membership.epoch = epoch;
  for (const RosterEntry& entry : entries) {
    if (entry.live()) {
      membership.members.Add(entry.instance);
      membership.incarnations[entry.instance.value() - 1U] = entry.incarnation;
      membership.virtual_nodes[entry.instance.value() - 1U] = entry.virtual_nodes();
    } else if (!entry.retired) {
      membership.dead_threads.push_back(entry.incarnation);
    }
  }
  return membership;
}

InstanceSet Roster::Unresolved() const {
  InstanceSet unresolved;
  for (const RosterEntry& entry : entries) {
    if (!entry.live() && !entry.resolved) {
      unresolved.Add(entry.instance);
    }
  }
  return unresolved;
}

Status Roster::Join(RosterEntry entry) {
  if (entries.size() == kMaxEntries) {
    return Status::Error("53400", "too many fusion instances are running or await recovery")
        .WithHint("system.fusion_members lists them.");
  }
  InstanceSet free(~uint64_t{0});
  for (const RosterEntry& other : entries) {
    free.Remove(other.instance);
  }
  entry.instance = free.First();
  entry.incarnation = last = last + 1;
  entries.push_back(entry);
  epoch = epoch + 1;
  return Status::Ok();
}

void Roster::Fence(InstanceSet dead) {
  bool changed = false;
  for (RosterEntry& entry : entries) {
    if (entry.live() && dead.Has(entry.instance)) {
      entry.state = LifeState::kFenced;
      changed = true;
    }
  }
  epoch = changed ? epoch + 1 : epoch;
}

void Roster::Apply(Incarnation self, const Findings& findings) {
  const RosterEntry* own = Find(self);
  if (own == nullptr || own->state != LifeState::kMember) {
    return;
  }
  opened = findings.opened ? std::max(opened, self) : opened;
  for (RosterEntry& entry : entries) {
    if (!entry.live()) {
      // In a later epoch another coordinator may be reading the thread.
      entry.retired = entry.retired || findings.retired_in == epoch;
      entry.resolved = entry.resolved || findings.resolved.Has(entry.instance);
    } else if (entry.incarnation != self && (findings.suspects.Has(entry.instance) ||
                                             (findings.primary && entry.incarnation == primary))) {
      entry.state = LifeState::kEvicted;
    }
  }
  Fence(findings.dead);
  std::erase_if(entries, [](const RosterEntry& entry) { return entry.retired && entry.resolved; });
  const RosterEntry* former = Find(primary);
  if (findings.primary && (former == nullptr || !former->live())) {
    primary = self;
  }
}

std::string EncodeRoster(const Roster& roster) {
  ByteWriter out;
  out.U8(kRosterVersion);
  out.U64(roster.storage_id);
  out.U64(roster.epoch.value());
  WriteLife(out, roster.last);
  WriteLife(out, roster.opened);
  WriteLife(out, roster.primary);
  out.U32(static_cast<uint32_t>(roster.entries.size()));
  for (const RosterEntry& entry : roster.entries) {
    out.U8(entry.instance.value());
    WriteLife(out, entry.incarnation);
    out.U8(static_cast<uint8_t>(static_cast<uint8_t>(entry.state) |
                                (entry.retired ? kRetiredBit : 0) |
                                (entry.resolved ? kResolvedBit : 0)));
    out.U32(entry.node);
    out.U64(entry.boot);
    out.U32(entry.kernel);
    out.U64(entry.lock_file);
    out.U16(entry.port);
    out.Raw({entry.key.data(), entry.key.size()});
    out.U8(entry.ring_weight);
  }
  return std::move(out).Take();
}

Result<Roster> DecodeRoster(std::string_view bytes) {
  Roster roster;
  if (bytes.empty()) {
    return roster;
  }
  ByteReader in(bytes);
  const uint8_t version = in.U8();
  if (version == 0 || version > kRosterVersion) {
    in.Fail();
  }
  roster.storage_id = in.U64();
  roster.epoch = Epoch(in.U64());
  roster.last = Incarnation(in.U32());
  roster.opened = Incarnation(in.U32());
  roster.primary = Incarnation(in.U32());
  roster.entries.resize(in.Count(Roster::kMaxEntries, 1));
  for (RosterEntry& entry : roster.entries) {
    entry = ReadEntry(in, version);
  }
  if (!in.Finished()) {
    return Status::Error(kErrMalformedMessage, "the list of fusion instances cannot be read")
        .WithHint("A later version of pgquorum may have written it; upgrade this node.");
  }
  return roster;
}

}  // namespace pgquorum::fusion
