#include "cachefusion/service/peers.h"

#include <algorithm>
#include <utility>

#include "base/atomics.h"
#include "cachefusion/bug.h"
#include "cachefusion/wire/codec.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// The network loses datagrams only with a connection, and Reconnected() repeats those.
constexpr SessionOptions kSessionOptions = {.resend_ticks = 20};
constexpr std::size_t kHeaderBytes = 128;  // of a datagram and its envelope, at most

// Whether `now` has news that the receiver waits for.
bool IsUrgent(PeerStatus now, const PeerStatus& told, const PeerStatus& heard) {
  now.horizon = told.horizon;
  now.load = told.load;
  now.oldest_transaction = told.oldest_transaction;
  if (told.replayed >= heard.replay_wanted || now.replayed < heard.replay_wanted) {
    now.replayed = told.replayed;
  }
  return now != told;
}

}  // namespace

void Peers::NewMembership(const Membership& membership) {
  epoch_ = membership.epoch;
  others_ = membership.members;
  others_.Remove(self_);
  std::erase_if(peers_, [&](const auto& entry) {
    return membership.IncarnationOf(entry.first) != entry.second.life;
  });
  InstanceSet joiners;
  others_.ForEach([&](InstanceId id) {
    if (!peers_.contains(id)) {
      Peer peer = {membership.IncarnationOf(id), Session(self_, life_, id, kSessionOptions)};
      peer.session.PeerIs(peer.life);
      peers_.emplace(id, std::move(peer));
      joiners.Add(id);
    }
  });
  for (uint8_t i = 1; i <= kMaxInstances; ++i) {
    if (const InstanceId id(i); joiners.Has(id) || !others_.Has(id)) {
      memory_.shared.oldest_transaction[i - 1U].store(joiners.Has(id) ? 0 : UINT64_MAX);
    }
  }
  // In this order: a catalog change or a commit that begins later waits for the joiners.
  Publish();
  joiners.ForEach([&](InstanceId id) {
    peers_.at(id).changes_at_join = memory_.shared.catalog.changes.load();
  });
}

void Peers::Transmit(const std::vector<Datagram>& datagrams) {
  for (const Datagram& datagram : datagrams) {
    const std::string bytes = EncodeDatagram(datagram);
    ++memory_.shared.counters.messages_sent;
    memory_.shared.counters.bytes_sent += network_.Send(datagram.to, bytes);
  }
}

void Peers::Send(InstanceId to, EnvelopeKind kind, uint64_t id, std::string body) {
  Peer& peer = peers_.at(to);
  Envelope envelope = {kind, epoch_, clock_.load(), id, std::move(body)};
  if (peer.queue.size() != 0 || network_.IsCongested(to)) {
    peer.queue.Push(std::move(envelope), ticks_);
  } else {
    SendNow(peer.session, std::move(envelope));
  }
}

void Peers::Flush() {
  for (bool sent = true; std::exchange(sent, false);) {
    network_.Flush();
    for (auto& [id, peer] : peers_) {
      while (peer.queue.size() != 0 && !network_.IsCongested(id)) {
        SendNow(peer.session, peer.queue.Pop());
        sent = true;
      }
    }
  }
}

void Peers::SendNow(Session& session, Envelope envelope) {
  std::vector<Datagram> out;
  std::string& body = envelope.body;
  const std::size_t room = options_.max_datagram_bytes - kHeaderBytes;
  std::size_t sent = 0;
  for (; body.size() - sent > room; sent += room) {
    session.Send(EncodeEnvelope({EnvelopeKind::kPart, epoch_, 0, 0, body.substr(sent, room)}), out);
  }
  body.erase(0, sent);
  session.Send(EncodeEnvelope(envelope), out);
  Transmit(out);
}

Status Peers::Reassemble(Peer& peer, Envelope& envelope) {
  if (peer.parts.size() + envelope.body.size() > kMaxPayloadBytes) {
    return Status::Error(kErrMalformedMessage, "another fusion instance sent too long a message");
  }
  if (envelope.kind == EnvelopeKind::kPart) {
    peer.parts += envelope.body;
  } else if (!peer.parts.empty()) {
    envelope.body.insert(0, std::exchange(peer.parts, {}));
  }
  return Status::Ok();
}

void Peers::ShareLoads(Affinity& affinity, InstanceSet masters) {
  load_ = affinity.load();
  for (const auto& [id, peer] : peers_) {
    if (masters.Has(id)) {
      affinity.Hear(id, peer.heard.load);
    }
  }
}

void Peers::Reconnected(InstanceId peer) {
  std::vector<Datagram> out;
  if (const auto found = peers_.find(peer); found != peers_.end()) {
    found->second.session.Resend(out);
  }
  Transmit(out);
}

Result<std::vector<Envelope>> Peers::Receive(InstanceId from, std::string_view datagram) {
  Result<Datagram> decoded = DecodeDatagram(datagram);
  if (!decoded.ok()) {
    return decoded.status();
  }
  std::vector<Envelope> envelopes;
  const auto found = peers_.find(from);
  if (found == peers_.end() || found->second.life != decoded.value().from_life) {
    return envelopes;
  }
  std::vector<std::string> delivered;
  found->second.session.Receive(std::move(decoded).value(), delivered);
  for (const std::string& bytes : delivered) {
    Result<Envelope> envelope = DecodeEnvelope(bytes);
    Status whole = envelope.ok() ? Reassemble(found->second, envelope.value()) : envelope.status();
    if (!whole.ok()) {
      return whole;
    }
    if (envelope.value().kind == EnvelopeKind::kPart) {
      continue;
    }
    RaiseTo(clock_, envelope.value().clock);
    if (envelope.value().kind != EnvelopeKind::kStatus) {
      envelopes.push_back(std::move(envelope).value());
      continue;
    }
    const Result<PeerStatus> status = DecodeStatus(envelope.value().body);
    if (!status.ok()) {
      return status.status();
    }
    memory_.shared.oldest_transaction[from.value() - 1U].store(status.value().oldest_transaction);
    Hear(found->second, status.value());
  }
  return envelopes;
}

void Peers::Hear(Peer& peer, const PeerStatus& status) {
  CatalogShared& catalog = memory_.shared.catalog;
  if (status.replayed != peer.heard.replayed) {
    peer.replay_stalled_ticks = 0;
  }
  peer.heard = status;
  RaiseTo(catalog.announced, status.commits);
  if (RaiseTo(catalog.decided, status.decided)) {
    waits_.Signal(memory_.shared.progress);
  }
  if (status.admitted_at != 0 && catalog.admitted_timeline.load() == 0) {
    catalog.admitted_at.store(status.admitted_at);
    catalog.admitted_timeline.store(static_cast<uint32_t>(status.timeline));
  }
}

// A process stores its bound before it draws its number, so the counter is read first here.
uint64_t Peers::EndedUpTo(const std::atomic<uint64_t>& last,
                          std::atomic<uint64_t> ServiceSlot::*bound) const {
  uint64_t ended = last.load();
  for (const ServiceSlot& slot : memory_.slots) {
    if (const uint64_t open = (slot.*bound).load(); open != 0) {
      ended = std::min(ended, open - 1);
    }
  }
  return ended;
}

PeerStatus Peers::StatusFor(const Peer& peer, const LocalStatus& local) const {
  const CatalogShared& catalog = memory_.shared.catalog;
  PeerStatus status = peer.told;
  status.horizon = local.horizon;
  status.load = load_;
  status.oldest_transaction = local.oldest_transaction;
  status.clock_wanted = memory_.shared.clock_wanted.load();
  status.clock_echo = peer.heard.clock_wanted;
  status.timeline = local.timeline;
  status.replayed = local.wal;
  status.commits_echo = peer.heard.commits;
  status.replay_wanted = catalog.replay_wanted.load();
  if (!catalog.owned.load()) {
    return status;
  }
  status.commits = catalog.commits.load();
  if (status.decided != status.commits) {
    status.decided =
        PGQUORUM_FUSION_BUG(kOutcomeBeforePublication)
            ? status.commits
            : std::min(status.commits, EndedUpTo(catalog.commits, &ServiceSlot::catalog_commit));
  }
  if (status.admitted_at == 0 &&
      EndedUpTo(catalog.changes, &ServiceSlot::catalog_change) >= peer.changes_at_join) {
    // Every catalog change has asked for the replay of its commit before it ended.
    status.admitted_at = catalog.replay_wanted.load();
  }
  return status;
}

void Peers::Exchange(const LocalStatus& local) {
  timeline_ = local.timeline;
  for (auto& [id, peer] : peers_) {
    const PeerStatus status = StatusFor(peer, local);
    if (peer.heartbeat_due || IsUrgent(status, peer.told, peer.heard)) {
      peer.heartbeat_due = false;
      peer.told = status;
      Send(id, EnvelopeKind::kStatus, 0, EncodeStatus(status));
    }
  }
  Publish();
}

// A position on another timeline says nothing about this server's WAL.
uint64_t Peers::ReplayedBy(const Peer& peer) const {
  return peer.heard.timeline == timeline_ ? peer.heard.replayed : 0;
}

void Peers::Publish() {
  ServiceShared& shared = memory_.shared;
  const auto publish_least = [&](std::atomic<uint64_t>& to, auto value_of) {
    uint64_t least = UINT64_MAX;
    for (const auto& [id, peer] : peers_) {
      least = std::min<uint64_t>(least, value_of(peer));
    }
    return to.load() != least && to.exchange(least) < least;
  };
  publish_least(shared.horizon_everywhere, [](const Peer& p) { return p.heard.horizon; });
  const bool echoed =
      publish_least(shared.clock_everywhere, [](const Peer& p) { return p.heard.clock_echo; });
  const bool announced = publish_least(shared.catalog.commits_everywhere,
                                       [](const Peer& p) { return p.heard.commits_echo; });
  const bool replayed = publish_least(shared.catalog.replayed_everywhere,
                                      [this](const Peer& p) { return ReplayedBy(p); });
  if (echoed || announced || replayed) {
    waits_.Signal(shared.progress);
  }
}

void Peers::Tick() {
  const uint64_t replay_wanted = memory_.shared.catalog.replay_wanted.load();
  const bool beats = ++ticks_ % options_.heartbeat_ticks == 0;
  uint64_t unacknowledged = 0;
  for (auto& [id, peer] : peers_) {
    std::vector<Datagram> out;
    peer.session.Tick(out);
    Transmit(out);
    peer.heartbeat_due = peer.heartbeat_due || beats;
    peer.replay_stalled_ticks =
        ReplayedBy(peer) < replay_wanted ? peer.replay_stalled_ticks + 1 : 0;
    unacknowledged += peer.session.unacknowledged() + peer.queue.size();
  }
  memory_.shared.counters.unacknowledged.store(unacknowledged);
}

InstanceId Peers::CatalogOwner() const {
  InstanceId owner;
  uint64_t latest = 0;
  for (const auto& [id, peer] : peers_) {
    if (peer.heard.commits > latest) {
      owner = id;
      latest = peer.heard.commits;
    }
  }
  return owner;
}

bool Peers::ReplayIsAwaited(const LocalStatus& local) const {
  return std::any_of(peers_.begin(), peers_.end(), [&](const auto& entry) {
    return entry.second.heard.replay_wanted > local.wal;
  });
}

uint64_t Peers::SilentTicks(InstanceId peer) const {
  const auto found = peers_.find(peer);
  return found == peers_.end() ? 0 : found->second.session.stalled_ticks();
}

uint64_t Peers::ReplayStalledTicks(InstanceId peer) const {
  const auto found = peers_.find(peer);
  return found == peers_.end() ? 0 : found->second.replay_stalled_ticks;
}

}  // namespace pgquorum::fusion
