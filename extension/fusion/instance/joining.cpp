#include "extension/fusion/instance/joining.h"

#include <netdb.h>

#include <algorithm>
#include <filesystem>
#include <iterator>
#include <sstream>

#include "base/crc32c.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/mount_options.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/storage_lock.h"
#include "extension/fusion/engine/vote.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "replication/walreceiver.h"
}

#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"
#include "pgcommon/stats_memory.h"

namespace pgquorum::fusion::server {
namespace {

// Catalog changes wait for the replay of every member.
constexpr uint64_t kMaxReplayLagBytes = uint64_t{16} << 20;
constexpr char kMountWithoutCache[] =
    "Mount the same storage on every host, without a cache of file contents.";

Status NotAnInstance(std::string detail) {
  return Status::Error("55000", "this node cannot use fusion tables")
      .WithDetail(std::move(detail))
      .WithHint(PrimaryHint());
}

Status NotTheClusters(std::string detail) {
  return Status::Error(kErrForeignStorage, "the fusion storage is not this cluster's")
      .WithDetail(std::move(detail))
      .WithHint("Check pgquorum.fusion_storage, and that the storage is mounted.");
}

Status CachesFailedLookups(const std::string& node) {
  return Status::Error("55000", "the fusion storage's mount on " + node + " caches failed look-ups")
      .WithDetail("It misses files that another host has created.")
      .WithHint(
          "Mount it without that cache (GlusterFS: negative-timeout=0), and restart the node.");
}

Result<bool> RoleAllowsJoining(const Roster& roster) {
  if (shmem::Attach()->boot.witness != 0) {
    return NotAnInstance("It is a witness.");
  }
  if (!RecoveryInProgress()) {
    return IsSettledPrimary();
  }
  if (!Member().roster.standbys_join.load()) {
    return false;
  }
  if (recovery_min_apply_delay != 0) {
    return NotAnInstance("It is a delayed standby.");
  }
  const RosterEntry* primary = roster.Find(roster.primary);
  return primary != nullptr && primary->live() && HotStandbyActive() && WalRcvStreaming() &&
         GetWalRcvFlushRecPtr(nullptr, nullptr) <=
             GetXLogReplayRecPtr(nullptr) + kMaxReplayLagBytes;
}

uint8_t RingWeight(const char* node) {
  std::string list = guc::fusion_master_nodes;
  std::ranges::replace(list, ',', ' ');
  std::istringstream words(list);
  const std::vector<std::string> masters(std::istream_iterator<std::string>(words), {});
  if (!masters.empty() && std::ranges::find(masters, node) == masters.end()) {
    return 0;
  }
  return static_cast<uint8_t>((guc::fusion_virtual_nodes + kVirtualNodesStep - 1) /
                              kVirtualNodesStep);
}

Status CheckStorage(const Roster& roster) {
  const Result<StorageIdentity> identity = ReadIdentity(PosixFileSystem(), Directory());
  if (!identity.ok()) {
    return identity.status().sqlstate() == kErrFileMissing
               ? NotTheClusters("The directory holds no storage: " + identity.status().message() +
                                ".")
                     .WithHint(MissingRegistryHint())
               : identity.status();
  }
  const shared::Root& root = *shmem::Attach();
  if (identity.value().storage_id != roster.storage_id ||
      identity.value().cluster_id != root.boot.cluster_id) {
    return NotTheClusters("It is not the one that the cluster has used.");
  }
  shared::NodeView view;
  if (root.node.Read(view) && identity.value().generation > view.epoch_generation) {
    return NotTheClusters("It has gone to the nodes of a forced quorum that left this one out.");
  }
  const Status checked = CheckInstanceFiles(Files().fs, Directory());
  const Result<StorageHistory> history = checked.ok() ? ReadStorageHistory(Files()) : checked;
  if (history.ok() && history.value().incarnation < roster.opened) {
    return NotTheClusters("It is an older copy of the cluster's storage.");
  }
  if (history.ok() && history.value().incarnation > roster.last) {
    return NotTheClusters("It has been used by an instance that this node does not know.");
  }
  return history.status();
}

// A member that cannot write would join and stop again and again.
Status CheckWritable(uint64_t node) {
  const std::string path = JoinPath(Directory(), "probe-" + std::to_string(node));
  const Status written = CreateZeroFilled(PosixFileSystem(), path, Sizes().redo_file_bytes);
  const Status removed = PosixFileSystem().Remove(path);
  return written.ok() ? removed : written;
}

std::string AddressFileOf(uint32_t node) {
  return "address-" + std::to_string(node);
}

// The roster has no room for names, so the storage holds them.
Status Listen(Links& links, uint32_t node) {
  if (guc::fusion_protocol != guc::fusion_protocol_tcp) {
    return Status::Error("0A000", "the fusion interconnect has no transport \"rdma\"")
        .WithDetail("RDMA is not built.")
        .WithHint("Set pgquorum.fusion_protocol to tcp, which InfiniBand carries as IPoIB.");
  }
  const std::string address = guc::fusion_address;
  const Status status =
      links.Listen(address.empty() ? shmem::Attach()->boot.raft_host.data : address,
                   static_cast<uint16_t>(guc::fusion_port));
  shmem::AttachStats()->fusion_port_taken = links.port_taken();
  return status.ok() ? WriteAtomically(PosixFileSystem(), Directory(), AddressFileOf(node), address)
                     : status;
}

// False if the life has left in good order.
Result<bool> HasOpenVote(const RosterEntry& entry) {
  const Result<std::optional<Vote>> found =
      ReadVote(StorageFileSystem(), Directory(), entry.instance);
  if (!found.ok()) {
    return found.status();
  }
  const Vote vote = found.value().value_or(Vote());
  return vote.life != entry.boot || vote.open;
}

Status TakeLocks(RosterEntry& self) {
  const Status locked = LockAsService(Directory(), self.boot);
  const Result<uint64_t> file = locked.ok() ? LockFileNumber() : locked;
  const Result<std::string> kernel = file.ok() ? KernelId() : file.status();
  if (kernel.ok()) {
    self.kernel = Crc32c(kernel.value());
    self.lock_file = uint64_t{self.kernel} << 32 ^ file.value();
  }
  return kernel.status();
}

// After a restart of its host, only a node itself can tell, whether or not it may join.
bool FenceFormerLife(Roster& roster, RosterEntry& self) {
  const bool has_one =
      std::any_of(roster.entries.begin(), roster.entries.end(),
                  [&](const RosterEntry& e) { return e.live() && e.node == self.node; });
  if (!has_one || !TakeLocks(self).ok()) {
    return false;
  }
  const Result<InstanceSet> dead = ProvedDead(roster, self);
  roster.Fence(dead.ok() ? dead.value() : InstanceSet());
  return dead.ok() && !dead.value().empty();
}

}  // namespace

std::string InterconnectHostOf(uint32_t node) {
  const Result<std::string> address =
      ReadWhole(PosixFileSystem(), JoinPath(Directory(), AddressFileOf(node)), NI_MAXHOST);
  if (address.ok() && !address.value().empty()) {
    return address.value();
  }
  const shared::MemberView* member = FindNode(node);
  return member != nullptr ? member->raft_host.data : "";
}

Result<InstanceSet> ProvedDead(const Roster& roster, const RosterEntry& self) {
  InstanceSet dead;
  for (const RosterEntry& entry : roster.entries) {
    // The locks of a kernel that this node ran before went with it.
    const bool sees_locks = entry.lock_file == self.lock_file ||
                            (entry.node == self.node && entry.kernel != self.kernel);
    if (!entry.live() || entry.boot == self.boot) {
      continue;
    }
    const Result<bool> may_run = sees_locks ? IsLockedByLife(entry.boot) : HasOpenVote(entry);
    if (!may_run.ok()) {
      return may_run.status();
    }
    if (!may_run.value()) {
      dead.Add(entry.instance);
    }
  }
  return dead;
}

// A new storage, or that of a standalone server, becomes the cluster's. What that server left
// unfinished is recovered like the work of a dead instance.
Result<bool> Joining::Adopt(Roster& roster) {
  Result<StorageIdentity> identity = IdentifyStorage();
  const Result<std::map<InstanceId, ControlState>> controls =
      identity.ok() ? ReadControls(Files()) : identity.status();
  const Result<std::optional<Vote>> vote =
      controls.ok() ? ReadVote(PosixFileSystem(), Directory(), kThisInstance) : controls.status();
  const Result<std::string> kernel = vote.ok() ? KernelId() : vote.status();
  if (!kernel.ok()) {
    return kernel.status();
  }
  if (standalone_.StaysMs(vote.value(), kernel.value(), ServerWaits().NowUs() / 1000) != 0) {
    return false;
  }
  const uint64_t cluster = shmem::Attach()->boot.cluster_id;
  // This cluster's own mark without a roster is of a proposal that came to nothing, unless another
  // instance has had a life since.
  const auto later = [&](const auto& other) {
    return other.second.incarnation > controls.value().begin()->second.incarnation;
  };
  if (identity.value().cluster_id != 0 &&
      (identity.value().cluster_id != cluster || std::ranges::any_of(controls.value(), later))) {
    return NotTheClusters("Another cluster has used it.");
  }
  identity.value().cluster_id = cluster;
  if (Status written = WriteIdentity(PosixFileSystem(), Directory(), identity.value());
      !written.ok()) {
    return written;
  }
  roster.storage_id = identity.value().storage_id;
  // The others are those of a cluster's backup: it has no redo of them.
  for (const auto& [instance, control] : controls.value()) {
    roster.last = roster.opened = std::max(roster.last, control.incarnation);
    const bool own = instance == kThisInstance;
    if (own ? control.incarnation.value() != 0
            : control.oldest_unresolved < control.next_transaction) {
      roster.entries.push_back({instance, control.incarnation, LifeState::kFenced, !own});
    }
  }
  return true;
}

// The first instance has nobody to test its mount with, so each joiner tests the members' too.
Result<bool> Joining::ProbeMounts(const RosterEntry& member, const std::string& name,
                                  const RosterEntry& self) {
  const uint64_t now = ServerWaits().NowUs();
  const MountProbe probe(PosixFileSystem(), Directory(), member.node, member.boot);
  Probing& probing = probes_.try_emplace(member.incarnation, Probing{probe, now}).first->second;
  if (probing.result == ProbeResult::kPending) {
    const Result<ProbeResult> result = probing.probe.Ask(self.node, self.boot ^ probing.since_us);
    if (!result.ok()) {
      return result.status();
    }
    probing.result = result.value();
  }
  const std::string other = "node \"" + name + "\"";
  switch (probing.result) {
    case ProbeResult::kCoherent:
    case ProbeResult::kNotOffered:
      return true;
    case ProbeResult::kJoinerMissesFiles:
      return CachesFailedLookups("this node");
    case ProbeResult::kMemberMissesFiles:
      return CachesFailedLookups(other);
    case ProbeResult::kMemberCachesPages:
      return Status::Error("55000", other + " uses the fusion storage without direct I/O")
          .WithHint("Set pgquorum.fusion_direct_io to on there, and restart that node.");
    case ProbeResult::kPending:
      break;
  }
  if (now - probing.since_us <= kVoteLeaseMs * 1000) {
    return false;
  }
  probes_.erase(member.incarnation);
  return Status::Error(kErrForeignStorage,
                       other + " does not see what this host writes to the fusion storage")
      .WithHint(kMountWithoutCache);
}

// Members on this host must share the lock file. Those on others must be seen to renew their votes,
// which a copy, or a file system that caches, would not show.
Result<bool> Joining::SeesMembers(const Roster& roster, const RosterEntry& self) {
  bool all = true;
  for (const RosterEntry& entry : roster.entries) {
    if (!entry.live() || entry.lock_file == self.lock_file) {
      continue;
    }
    if (entry.kernel == self.kernel) {
      return NotTheClusters("It is a copy: another instance on this host uses other files.")
          .WithHint(
              "Check pgquorum.fusion_storage. If the file \"lock\" was removed from the storage, "
              "restart this host.");
    }
    if (!Member().roster.has_fence_command.load() || !guc::fusion_direct_io) {
      return Status::Error("55000", "another fusion instance runs on another host")
          .WithHint("Set pgquorum.fusion_fence_command, and pgquorum.fusion_direct_io to on.");
    }
    const shared::MemberView* node = FindNode(entry.node);
    if (node == nullptr || node->connected == 0 || node->boot_id != entry.boot) {
      continue;  // it will be evicted and fenced
    }
    const Result<std::optional<Vote>> vote =
        ReadVote(StorageFileSystem(), Directory(), entry.instance);
    if (!vote.ok()) {
      return vote.status();
    }
    const uint64_t renewal = vote.value().value_or(Vote()).renewal;
    const uint64_t now = ServerWaits().NowUs();
    const FirstLook first =
        votes_.try_emplace(entry.incarnation, FirstLook{renewal, now}).first->second;
    if (renewal == first.renewal && now - first.at_us > kVoteLeaseMs * 1000) {
      return Status::Error(
                 kErrForeignStorage,
                 "what another instance writes to the fusion storage cannot be seen from this host")
          .WithHint(kMountWithoutCache);
    }
    Result<bool> coherent =
        renewal != first.renewal ? ProbeMounts(entry, node->name.data, self) : false;
    if (!coherent.ok()) {
      return coherent;
    }
    all = all && coherent.value();
  }
  return all;
}

Result<bool> Joining::Claim(Roster& roster, RosterEntry& self) {
  std::error_code missing;  // reported by TakeLocks
  if (Status mounted = CheckMountOptions(std::filesystem::weakly_canonical(Directory(), missing),
                                         "/proc/self/mounts");
      !mounted.ok()) {
    return mounted;
  }
  if (Status locked = TakeLocks(self); !locked.ok()) {
    return locked;
  }
  if (roster.storage_id == 0) {
    if (Result<bool> adopted = Adopt(roster); !adopted.ok() || !adopted.value()) {
      return adopted;
    }
  }
  const Status status = CheckStorage(roster);
  const Result<InstanceSet> dead = status.ok() ? ProvedDead(roster, self) : status;
  if (!dead.ok()) {
    return dead.status();
  }
  roster.Fence(dead.value());
  Result<bool> coherent = SeesMembers(roster, self);
  if (!coherent.ok() || !coherent.value() || proposed_) {
    return coherent;
  }
  const Status writable = CheckWritable(self.node);
  return writable.ok() ? Result<bool>(true) : writable;
}

Result<std::optional<Roster>> Joining::Propose(Roster roster, Links& links) {
  const shared::Boot& boot = shmem::Attach()->boot;
  RosterEntry self;
  self.node = static_cast<uint32_t>(boot.raft_node_id);
  self.boot = boot.boot_id;
  if (FenceFormerLife(roster, self)) {
    return std::optional(std::move(roster));
  }
  Result<bool> ready = RoleAllowsJoining(roster);
  if (ready.ok() && ready.value()) {
    ready = Claim(roster, self);
  }
  Status status = ready.status();
  if (status.ok() && !ready.value()) {
    return std::optional<Roster>();
  }
  if (status.ok()) {
    status = Listen(links, self.node);
  }
  self.port = links.port();
  self.key = links.key();
  self.ring_weight = RingWeight(boot.node_name.data);
  status = status.ok() ? roster.Join(self) : status;
  if (!status.ok()) {
    // The storage may be mounted later. But an earlier proposal may still take effect.
    if (!proposed_) {
      UnlockAsServer();
    }
    return status;
  }
  proposed_ = true;
  return std::optional(std::move(roster));
}

}  // namespace pgquorum::fusion::server
