#include "bgworkers/replication/send/spool_watch.h"

#include <array>
#include <csignal>

#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/send/spool_place.h"
#include "pgcommon/stopwatch.h"

extern "C" {
#include "replication/slot.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr int64_t kUnreadableMs = 1'000;

struct SpoolWatch {
  bool unreadable = false;
  int decoder = 0;    // under which it was last found so
  Stopwatch since;    // under that one
  int restarted = 0;  // the decoder that was ended for it
  std::array<char, std::size_t{2} * MAXPGPATH> stall{};
};
SpoolWatch g_watch;

}  // namespace

void NoteSpoolReadable() {
  g_watch.unreadable = false;
  g_watch.restarted = 0;
  g_watch.stall[0] = '\0';
}

void NoteSpoolUnreadable(uint16_t peer, XLogRecPtr position) {
  const int decoder = DecoderPid();
  if (!g_watch.unreadable || decoder != g_watch.decoder) {
    g_watch.unreadable = true;
    g_watch.decoder = decoder;
    g_watch.since.Start();
  }
  if (!g_watch.since.HasRun(kUnreadableMs)) {
    return;
  }
  std::array<char, MAXPGPATH> directory{};
  SpoolDirectory(kOwnChanges, directory.data());
  snprintf(g_watch.stall.data(), g_watch.stall.size(),
           "the changes after %X/%X cannot be read from \"%s\"",
           static_cast<uint32_t>(position >> 32), static_cast<uint32_t>(position),
           directory.data());
  if (decoder == 0 || decoder == g_watch.restarted) {
    return;
  }
  if (g_watch.restarted == 0) {
    ereport(WARNING, (errmsg("pgquorum: %s", g_watch.stall.data()),
                      errdetail("The decoder is restarted to check the spool.")));
    g_watch.restarted = decoder;
    kill(decoder, SIGTERM);
    return;
  }
  ReplicationSlotRelease();
  ParkPeer(peer);
  ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("site %u is parked: %s", peer, g_watch.stall.data()),
                  errdetail("The spool was damaged, or a site was restored from a backup."),
                  errhint("Run system.resume_replication_site() at site %u.", peer)));
}

const char* SpoolStall() {
  return g_watch.stall.data();
}

}  // namespace pgquorum::replication::server
