// A snapshot on a standby holds replay back: a switchover would wait for the statement that waits
// for it.
#pragma once

namespace pgquorum::api {

// Gives up the session's snapshots if nothing can use them again. Right before a wait, in a
// function that reads no table afterwards.
void ReleaseIdleSnapshots();

}  // namespace pgquorum::api
