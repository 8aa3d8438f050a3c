// Whether the server's listener and its disk still work.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/local_server.h"
#include "cluster/policy/probe_policy.h"
#include "pgcommon/postmaster.h"

namespace pgquorum::consensus {

using failover::TimeNs;

void LocalServer::RefreshHealth(const PostgresFacts& pg, TimeNs now) {
  const ListenerProbe::Result found = probe_.Poll(now, health_checks_.timeout());
  if (health_checks_.waiting() && found != ListenerProbe::Result::kPending) {
    // A server that does not accept sessions yet refuses by protocol, which counts as alive.
    // At a limit of processes, a failover would end the sessions that still work, and their pools
    // would fill the next primary alike.
    cannot_fork_ = found == ListenerProbe::Result::kCannotFork;
    const bool answered =
        found == ListenerProbe::Result::kAlive || (cannot_fork_ && pg.client_backends > 0);
    if (!answered && facts_.listener_ok) {
      ereport(LOG, (errmsg("pgquorum: a health check failed: %s", probe_.error().c_str())));
    }
    health_checks_.End(now, answered);
    facts_.listener_ok = health_checks_.healthy();
  }
  if (found == ListenerProbe::Result::kDead && !facts_.listener_ok) {
    facts_.detail = probe_.error();
  }
  if (now >= process_look_at_) {
    process_look_at_ = now + kProcessLookInterval;
    postmaster_stopped_ = PostmasterIsStopped();
    // A smart shutdown refuses connections at once, and tells this worker after the last session.
    step_down_ = step_down_ || (stop_began_ == 0 && pg::PostmasterIsStopping());
  }
  if (health_checks_.Due(now, postmaster_stopped_)) {
    health_checks_.Begin(now);
    probe_.Start(now);
  }
  RefreshDisk(pg, now);
  facts_.wants_step_down = step_down_;
  facts_.connections = static_cast<uint32_t>(pg.client_backends);
  facts_.uptime_s = static_cast<uint64_t>(pg.uptime_s);
}

void LocalServer::RefreshDisk(const PostgresFacts& pg, TimeNs now) {
  disk_probe_.Look(now, pg.in_recovery ? pg.receiver.flushed : pg.flush);
  const bool hangs = disk_probe_.silent_for() >= disk_timeout_;
  // Told afterwards: the log may be on that disk, and the others must hear of it first.
  if (disk_hangs_ && !hangs) {
    ereport(LOG, (errmsg("pgquorum: the disk of the data directory hung, and answers again")));
  }
  disk_hangs_ = hangs;
  facts_.wal_writable = pg.wal_writable && disk_probe_.writable() && !hangs;
}

}  // namespace pgquorum::consensus
