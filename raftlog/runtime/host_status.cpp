// raft::Host: what it says of itself.
#include <memory>
#include <tuple>
#include <utility>

#include "raftlog/runtime/host_impl.h"

#include "base/pure.h"

namespace pgquorum::raft {

void Host::Impl::PublishStatus() {
  auto published = std::make_shared<HostStatus>();
  HostStatus& s = *published;
  s.id = core_->id();
  s.term = core_->term();
  s.vote = core_->vote();
  s.role = fatal_.ok() ? core_->role() : Role::kFollower;
  s.leader = core_->leader();
  s.commit = core_->log().commit();
  s.applied = applied_;
  s.first = core_->log().first();
  s.last = core_->log().last();
  s.stable = core_->log().stable();
  s.snapshot = core_->snapshot();
  s.configuration = core_->configuration();
  s.options = core_->options();
  s.refilling = core_->refilling();
  s.transferring_to = core_->transferring_to();
  for (const auto& [node, p] : core_->progress()) {
    s.peers.push_back({node, p.match, p.next, p.state, p.recent_active, p.inflights.count(),
                       p.inflights.bytes()});
  }
  s.metrics = core_->metrics();
  s.log = log_->stats();
  s.damage = log_->damage();
  s.fatal = fatal_;
  s.waiting_proposals = waiters_.size() + forwards_.size();
  LogWriter::Stats writer = writer_->stats();
  s.unwritten_batches = writer.queued_batches;
  s.unwritten_bytes = writer.queued_bytes;
  s.sync_us = writer.sync_us;
  s.group = writer.group;
  s.commit_us = commit_us_;
  s.read_us = read_us_;
  s.snapshot_us = snapshot_us_;
  s.waiting_reads = reads_.size() + readings_.size();
  s.snapshots_taken = snapshots_taken_;
  s.stalls = stalls_;
  std::tie(s.queued_messages, s.queued_proposals) = inbox_.depths();
  s.dropped_messages = dropped_messages_;
  s.malformed_messages = malformed_messages_;
  s.refused_proposals = refused_proposals_;
  std::lock_guard lock(status_mutex_);
  status_ = std::move(published);
}

}  // namespace pgquorum::raft
