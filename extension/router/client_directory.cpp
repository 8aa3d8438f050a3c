#include "extension/router/client_directory.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "storage/dsm.h"
#include "utils/timestamp.h"
}

#include <algorithm>

#include "base/text.h"
#include "pgcommon/compat.h"

namespace pgquorum::router::server {
namespace {

using ClientPlace = shared::SeqLocked<ClientRecord>;

std::span<ClientPlace> PlacesIn(dsm_segment* segment) {
  if (segment == nullptr) {
    return {};
  }
  return {static_cast<ClientPlace*>(dsm_segment_address(segment)),
          dsm_segment_map_length(segment) / sizeof(ClientPlace)};
}

// The directory may move to a larger segment meanwhile.
dsm_segment* AttachDirectory(const shared::RouterSlot& slot) {
  for (uint32_t tried = 0; shmem::IsTaken(slot) && slot.directory != tried;) {
    tried = slot.directory;
    if (dsm_segment* segment = tried == 0 ? nullptr : dsm_attach(tried)) {
      return segment;
    }
  }
  return nullptr;
}

}  // namespace

std::span<ClientRecord> ReadClients() {
  StringInfo records = makeStringInfo();
  for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
    if (dsm_segment* segment = AttachDirectory(slot)) {
      for (const ClientPlace& place : PlacesIn(segment)) {
        if (ClientRecord record = {}; place.Read(record) && record.id != 0) {
          appendBinaryStringInfo(records, reinterpret_cast<char*>(&record), sizeof record);
        }
      }
      dsm_detach(segment);
    }
  }
  const std::span all(reinterpret_cast<ClientRecord*>(records->data),
                      static_cast<std::size_t>(records->len) / sizeof(ClientRecord));
  std::sort(all.begin(), all.end(), [](const auto& a, const auto& b) { return a.id < b.id; });
  // A router that has connected again may still have its last control session.
  return {all.begin(), std::unique(all.begin(), all.end(),
                                   [](const auto& a, const auto& b) { return a.id == b.id; })};
}

ClientRecord* FindClient(std::span<ClientRecord> clients, uint32_t id) {
  const auto found = std::ranges::lower_bound(clients, id, {}, &ClientRecord::id);
  return found != clients.end() && found->id == id ? &*found : nullptr;
}

void ClientDirectory::Grow() {
  constexpr std::size_t kFirstPlaces = 64;
  const std::span<ClientPlace> old = PlacesIn(segment_);
  dsm_segment* larger = dsm_create(std::max(2 * old.size(), kFirstPlaces) * sizeof(ClientPlace), 0);
  dsm_pin_mapping(larger);
  for (std::size_t i = PlacesIn(larger).size(); i-- > 0;) {
    auto* place = new (&PlacesIn(larger)[i]) ClientPlace;
    ClientRecord record = {};
    if (i < old.size() && old[i].Read(record)) {
      place->Publish(record);
    } else {
      free_places_.push_back(i);
    }
  }
  shmem::RouterMemory().has_had_clients = true;
  shmem::OwnRouterSlot().directory = dsm_segment_handle(larger);
  if (segment_ != nullptr) {
    dsm_detach(segment_);
  }
  segment_ = larger;
}

void ClientDirectory::Put(const ClientEntry& entry) {
  ClientRecord record{entry.id,
                      static_cast<uint32_t>(compat::MyProcNumber()),
                      entry.role_oid,
                      entry.database_oid,
                      GetCurrentTimestamp() - entry.age_ms * 1000,
                      entry.port,
                      entry.tls,
                      {},
                      {},
                      {}};
  if (const auto known = places_.find(entry.id); known != places_.end()) {
    PlacesIn(segment_)[known->second].Read(record);
  } else {
    if (free_places_.empty()) {
      Grow();
    }
    places_[entry.id] = free_places_.back();
    free_places_.pop_back();
  }
  strlcpy(record.application_name, PrintableAscii(entry.application_name).c_str(),
          sizeof record.application_name);
  record.activity = entry.activity;
  strlcpy(record.address, entry.address.c_str(), sizeof record.address);
  PlacesIn(segment_)[places_[entry.id]].Publish(record);
}

void ClientDirectory::Remove(uint32_t id) {
  if (const auto removed = places_.extract(id)) {
    PlacesIn(segment_)[removed.mapped()].Publish({});
    free_places_.push_back(removed.mapped());
  }
}

}  // namespace pgquorum::router::server
