// What a peer has sent, on this site's disk: until it is in the tables here, and all other sites
// have it too. So what has come does not depend on the site that sent it any more, and if that is
// lost, the others can have it from here.
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// The files may not be what this process has written: the next stream checks them first.
void DistrustReceived();

// Ends what is under way, and opens the spool at the first call and after an error. Returns up to
// where the tables have the site's changes.
XLogRecPtr BeginStream();
// Begins with what is not applied yet; the tables have everything up to `applied`. Sets g->applied
// and g->received, from where on the peer is asked.
void BeginReceived(XLogRecPtr applied);

// There is room for more.
bool MayReceive();
// A batch from the peer. Checks that none is missing.
void KeepReceived(std::string_view batch);

// Applies the next batch, or hands it out. False: nothing is there, or all who apply are busy.
bool ApplyReceived();

// All that is here, without the peer.
void ApplyWithoutPeer();

// Once a second: makes durable what has come, and gives room back.
void KeepUpReceived();

}  // namespace pgquorum::replication::server
