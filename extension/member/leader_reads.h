// pgquorum.read_from_leader: a statement sees every commit that was acknowledged before it began,
// or it fails (docs/design/0038-documented-settings.md).
#pragma once

namespace pgquorum::member::leader_reads {

// Before a statement reads, after it has taken its snapshot. Raises 55000 on a standby, and RX000
// when no majority confirms that this node is the primary.
void Confirm();

}  // namespace pgquorum::member::leader_reads
