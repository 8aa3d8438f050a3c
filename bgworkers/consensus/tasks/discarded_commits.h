// Tells the other members, for alerts, that a rewind of this node has discarded commits.
#pragma once

namespace pgquorum::consensus {

// Says where their WAL is kept (extension/boot/abandoned_wal.h); absent an hour after the rewind.
inline constexpr char kDiscardedCommitsTopic[] = "discarded_commits";

}  // namespace pgquorum::consensus
