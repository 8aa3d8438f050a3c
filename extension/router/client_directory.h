// The clients of all routers. Each control session lists its router's in a shared memory segment,
// which ends with it.
#pragma once

#include <span>
#include <unordered_map>
#include <vector>

#include "router/session_control.h"
#include "pgcommon/pg.h"

struct dsm_segment;

namespace pgquorum::router::server {

struct ClientRecord {
  uint32_t id;  // 0: a free place
  uint32_t control_process;
  Oid role;
  Oid database;
  int64_t started_at;
  uint16_t port;
  bool tls;
  ClientActivity activity;  // elsewhere
  char application_name[NAMEDATALEN];
  char address[48];
};

// By id, in the current memory context.
std::span<ClientRecord> ReadClients();
ClientRecord* FindClient(std::span<ClientRecord> clients, uint32_t id);

// router_max_clients bounds it.
class ClientDirectory {
 public:
  void Put(const ClientEntry& entry);
  void Remove(uint32_t id);

 private:
  void Grow();

  ::dsm_segment* segment_ = nullptr;
  std::unordered_map<uint32_t, std::size_t> places_;
  std::vector<std::size_t> free_places_;
};

}  // namespace pgquorum::router::server
