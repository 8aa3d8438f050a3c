// Which keys this node accepts of its peers, and what it announces to them.
#include <algorithm>
#include <utility>

#include "transport/impl.h"

namespace pgquorum::transport {

void Transport::Impl::PinKeys(std::vector<PinnedNode> nodes,
                              std::vector<std::string> announcements) {
  if (options_.insecure) {
    return;
  }
  loop_.Post([this, nodes = std::move(nodes), announcements = std::move(announcements)]() mutable {
    std::lock_guard lock(mutex_);
    pinned_ = std::move(nodes);
    announcements_ = std::move(announcements);
    if (!stopping_) {
      EnforcePins();
    }
  });
}

bool Transport::Impl::IsPinned(std::optional<uint64_t> id, const std::string& name,
                               const std::string& key) const {
  return !pinned_ || std::any_of(pinned_->begin(), pinned_->end(), [&](const PinnedNode& node) {
    return node.name == name && node.id == id.value_or(node.id) &&
           (node.keys.empty() || std::count(node.keys.begin(), node.keys.end(), key) > 0);
  });
}

void Transport::Impl::EnforcePins() {
  for (const std::shared_ptr<InStream>& stream : std::set(in_streams_)) {
    if (stream->from != 0 && !IsPinned(stream->from, stream->common_name, stream->key)) {
      EndStream(stream.get());
    }
  }
  for (auto& [id, link] : links_) {
    if (link.phase == Link::Phase::kWaiting) {
      link.due_ns = 0;  // its key may be known now
    } else if (!link.stream || !link.stream->frames) {
      continue;  // Dialed() will check
    } else if (IsPinned(id, link.peer.name, link.stream->key)) {
      link.stream->announce = true;
    } else if (link.stream->welcomed) {
      Lost(link, PeerEventKind::kUnreachable, ToString(Refusal::kKey));
    } else {
      AttemptFailed(link, PeerEventKind::kUnreachable, ToString(Refusal::kKey));
    }
  }
}

void Transport::Impl::FillAnnouncements(wire::Packet& packet) const {
  for (const std::string& announcement : announcements_) {
    packet.add_announcements(announcement);
  }
}

}  // namespace pgquorum::transport
