// How far each peer has applied this site's changes: a replication slot for each, which holds a
// position and nothing else. WAL and old rows of the catalogue are held by the decoder's own slot,
// changes by the spool. So a peer's progress survives a restart, and is where administrators look
// for it.
//
// Also how the processes between a commit and a peer wake each other: a slot says which process has
// it.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

inline constexpr int kMaxPeers = 64;

// "16/B374D848", in the caller's memory.
char* LsnText(XLogRecPtr position);

// Into `name`, of NAMEDATALEN bytes: of this database.
void DecoderSlotName(char* name);
void PeerSlotName(uint16_t site, char* name);

// Of a peer that has a place and has not acknowledged yet. What lies before its place reaches it by
// a copy, which has still to be made.
inline constexpr XLogRecPtr kNothingApplied = 1;

struct PeerPosition {
  uint16_t site;
  XLogRecPtr since;    // its place: what ends behind it is sent to the peer
  XLogRecPtr applied;  // and durable there; 0: not known yet
  int pid;             // of its sender; 0: not connected
};
// Of peers that are not parked; returns how many.
int PeerPositions(PeerPosition (&peers)[kMaxPeers]);
// The peer does not hold back anything any more, and is told so. Its sender must have ended.
void ParkPeer(uint16_t site);

// The slot that this process has acquired moves to what its peer has applied. The peer has that as
// long as it has its own log up to `relies_on`.
void MovePosition(XLogRecPtr applied, XLogRecPtr relies_on);

// 0: none is running.
int DecoderPid();
// The decoder has synced all changes up to here to the spool, and cannot decode them again.
XLogRecPtr SpooledPosition();
void WakeDecoder();
void WakeSenders();

// From now on this process's latch is set when a peer has applied `position`; with zero, no more.
// Before the first look at the peers, or what happens in between is missed.
void AwaitPeersAt(XLogRecPtr position);

}  // namespace pgquorum::replication::server
