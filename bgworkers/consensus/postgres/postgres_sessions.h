// The sessions of ordinary clients: those that a refusal (shared::Refusal) would not have let in.
#pragma once

#include <cstdint>
#include <vector>

namespace pgquorum::consensus {

// Their process ids. Once a refusal is set, no session can begin unseen: a login first announces
// itself and then reads the refusals.
std::vector<int32_t> ClientSessions();

// As pg_terminate_backend() does.
void TerminateSessions(const std::vector<int32_t>& pids);

}  // namespace pgquorum::consensus
