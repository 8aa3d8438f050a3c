// See apply_worker.cpp. The database's id is in the worker's bgw_extra.
#pragma once

#include <cstdint>

namespace pgquorum::replication::server {

// How it begins, and each process that applies for it.
void BeginApplying(uint16_t site);

[[noreturn]] void RunApplyWorker(uint16_t site);

}  // namespace pgquorum::replication::server
