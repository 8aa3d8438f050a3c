// pgquorum.wal_stream_compression (docs/design/0051-cluster-pair.md).
#pragma once

#include "pgcommon/port.h"

namespace pgquorum::member::stream_compression {

// In a member's postmaster.
void InstallReceiver();
// At a login, before the guards that read the outgoing messages.
void InstallSender(const Port& port);

}  // namespace pgquorum::member::stream_compression
