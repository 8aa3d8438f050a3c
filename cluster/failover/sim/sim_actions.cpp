// What the worker does on the agent's order, with the time that it takes on a real server.
#include <algorithm>
#include <utility>

#include "cluster/failover/node_records.h"
#include "cluster/failover/sim/world.h"
#include "cluster/failover/topology.h"

namespace pgquorum::failover::sim {

void World::Carry(Node& node, const Action& action) {
  std::visit([this, &node](const auto& a) { Do(node, a); }, action);
  if (node.up) {
    PumpSoon(node);
  }
}

void World::Soon(Node& node, uint64_t low_us, uint64_t high_us, std::function<void()> run) {
  TimeNs delay = static_cast<TimeNs>(rng_.Between(low_us, high_us)) * 1000;
  After(delay, node, Domain::kPg, [this, &node, run = std::move(run)] {
    run();
    PumpSoon(node);
  });
}

void World::Do(Node& node, const CloseGate&) {
  node.pg.gate = false;
}

void World::Do(Node& node, const OpenGate&) {
  node.pg.gate = true;
}

void World::Do(Node& node, const Admit& a) {
  node.pg.admission = a.who;
  if (a.who == Admission::kClients && node.pg.state == PgState::kStandby) {
    NoteReads(node);
  }
}

// The archive holds what the primary has written, unless a file of it is lost.
void World::Do(Node& node, const ReplayArchive& a) {
  if (!a.history.timeline) {
    Soon(node, 2000, 400'000, [&node] { node.pg.replays_archive = false; });
    return;
  }
  if (std::exchange(node.pg.replays_archive, true)) {
    return;
  }
  auto archive = std::make_shared<std::vector<Record>>();
  const Pg& primary = At(node.cluster->appointment().node).pg;
  for (std::size_t i = 0; i < primary.durable && primary.wal[i].timeline <= a.history.timeline;
       ++i) {
    archive->push_back(primary.wal[i]);
  }
  archive->resize(rng_.Chance(1, 8) ? rng_.Below(archive->size() + 1) : archive->size());
  FetchFromArchive(node, archive);
}

void World::FetchFromArchive(Node& node, std::shared_ptr<const std::vector<Record>> archive) {
  Soon(node, 5000, 100'000, [this, &node, archive = std::move(archive)] {
    Pg& pg = node.pg;
    const std::size_t have = pg.wal.size();
    if (!pg.replays_archive || have >= archive->size() || have == 0 ||
        (*archive)[have - 1].uid != pg.wal.back().uid) {
      return;
    }
    if (node.agent && node.report.pledge_position) {
      Fail("node " + std::to_string(node.id.value()) + " gains WAL after its pledge");
    }
    coverage_.Hit(Point::kArchiveReplayed);
    const auto from = archive->begin() + static_cast<std::ptrdiff_t>(have);
    pg.wal.insert(pg.wal.end(), from, from + std::min<std::ptrdiff_t>(4, archive->end() - from));
    pg.durable = pg.wal.size();
    pg.replayed =
        node.apply_delay_ms == 0 && pg.replay_held_until <= now_ ? pg.durable : pg.replayed;
    FetchFromArchive(node, archive);
  });
}

void World::Do(Node& node, const MarkReadable& a) {
  node.timelines.readable = a.timeline.value();
}

void World::Do(Node& node, const ClearUpstream&) {
  Soon(node, 2000, 20'000, [this, &node] {
    node.pg.upstream = NodeId();
    node.pg.upstream_timeline = Timeline();
    node.pg.stream_error = StreamError::kNone;
    PgDisconnect(node);
  });
}

void World::Do(Node& node, const StopReceiver&) {
  Soon(node, 1000, 30'000, [this, &node] { PgDisconnect(node); });
}

// Lifts a pause; sometimes a query does not give way at once.
void World::Do(Node& node, const SettleReplay&) {
  if (node.pg.replay_slow && node.pg.replay_held_until > now_) {
    Soon(node, 200'000, 1'200'000, [&node] { node.pg.wal_measured = !node.pg.upstream; });
    return;
  }
  Soon(node, 500, chaos_ && rng_.Chance(1, 20) ? 900'000 : 5000, [&node] {
    node.pg.replay_held_until = 0;
    node.pg.replay_slow = false;
    node.pg.replayed = node.apply_delay_ms == 0 ? node.pg.wal.size() : node.pg.replayed;
  });
}

void World::Do(Node& node, const WritePledge& a) {
  After(static_cast<TimeNs>(rng_.Between(200, 3000)) * 1000, node, Domain::kWorker,
        [this, &node, a] {
          node.pledge = std::max(node.pledge, a.epoch);
          PumpSoon(node);
        });
}

void World::Do(Node& node, const SetUpstream& a) {
  if (node.pg.state != PgState::kStandby) {
    return;
  }
  PgDisconnect(node);
  if (a.timeline && a.node != node.cluster->appointment().node) {
    coverage_.Hit(Point::kCascaded);
  }
  node.pg.wal_measured = false;
  node.pg.upstream = a.node;
  node.pg.upstream_timeline = a.timeline;
  node.pg.name = a.name;
  node.pg.stream_error = StreamError::kNone;
  Soon(node, 5000, 40'000, [this, &node] { PgConnect(node); });
}

void World::Do(Node& node, const SetApplyDelay& a) {
  node.apply_delay_ms = a.ms;
  if (a.ms != 0) {
    node.ever_delayed = true;
    node.delay_tag_version =
        node.cluster->records().Find(kTagSpace, NodeKey(node.id, kApplyDelayTag))->version;
  }
  ReplayOnSchedule(node);
}

void World::Do(Node& node, const SetSyncList& a) {
  Soon(node, 2000, 15'000, [this, &node, a] {
    if (a.epoch == node.pg.list.epoch && a.version < node.pg.list.version) {
      return;  // the file was written again since
    }
    node.pg.list = a;
    node.pg.list_lsn = node.pg.wal.empty() ? 0 : node.pg.wal.back().end;
    CheckRule(node);
    PgRelease(node);
  });
}

void World::Do(Node& node, const Promote& a) {
  PgPromote(node, a.timeline, false);
}

void World::Do(Node& node, const WriteMarker& a) {
  Soon(node, 500, 3000, [this, &node, a] {
    if (node.pg.state == PgState::kPrimary) {
      PgWrite(node, 0);
      PgFlush(node);
      node.pg.marker = {a.timeline, Lsn(PgEnd(node))};
    }
  });
}

void World::Do(Node& node, const NudgeStandbys&) {
  coverage_.Hit(Point::kNudged);
  Soon(node, 100, 1000, [this, &node] {
    if (node.pg.state == PgState::kPrimary) {
      PgWrite(node, 0);
      PgFlush(node);
    }
  });
}

void World::Do(Node& node, const Checkpoint& a) {
  Soon(node, 20'000, 200'000, [this, &node, a] {
    if (node.pg.state == PgState::kPrimary && now_ >= node.checkpoints_from) {
      PgWrite(node, 0);
      PgFlush(node);
      node.pg.checkpointed = node.pg.wal.back().timeline;
      node.pg.checkpoint_tag = a.tag;
    }
  });
}

void World::Do(Node& node, const DemoteRestart&) {
  coverage_.Hit(Point::kDemoted);
  TimeNs down = Ms(100, 600);
  After(1 * kMs, node, Domain::kPg, [this, &node, down] { PgCrash(node, down); });
}

void World::Do(Node& node, const Rewind& a) {
  After(1 * kMs, node, Domain::kPg, [this, &node, a] { PgRepair(node, a.source, true); });
}

void World::Do(Node& node, const Reclone& a) {
  After(1 * kMs, node, Domain::kPg, [this, &node, a] { PgRepair(node, a.source, false); });
}

void World::Do(Node& node, const AcceptDataDirectory&) {
  node.restored = false;
}

void World::Do(Node& node, const RejectDataDirectory&) {
  node.restored = node.mark_compared = true;
}

}  // namespace pgquorum::failover::sim
