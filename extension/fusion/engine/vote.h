// This server's vote on the storage (cachefusion/storage/votes.h). The fusion worker takes the
// place before it recovers anything; a process of its own renews the vote, since a checkpoint or a
// recovery may take longer than a lease.
//
// Include after extension/fusion/engine/engine.h.
#pragma once

#include "cachefusion/storage/votes.h"
#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

// Differs between two kernels that run, and between two starts of one.
Result<std::string> KernelId();

// 55006 while the vote of a server on another host may still count: to be tried again.
Status TakePlace();
// After the last write of this server.
void LeavePlace();
// RX300 when another server has taken the place meanwhile.
Status CheckPlace();

// WriteVote(). `repairs`: the last one was damaged, which is logged and counted.
Status ReplaceVote(InstanceId instance, const Vote& vote, bool repairs);

}  // namespace pgquorum::fusion::server
