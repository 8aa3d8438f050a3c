#include "bgworkers/consensus/backlog_receiver.h"

#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <utility>
#include <vector>

#include "backup/archive/wal_file.h"
#include "base/storage/files.h"
#include "bgworkers/consensus/postgres/postgres_timeline.h"
#include "bgworkers/consensus/wal_segment_writer.h"
#include "cluster/stream/wal_message.h"
#include "raftlog/runtime/threads.h"
#include "sqlstates.h"

namespace pgquorum::consensus {

using failover::Lsn;
using failover::Position;
using failover::Timeline;

// One replication connection. Only connecting is deaf to `stop`, for connect_timeout at most.
class ReplicationSession {
 public:
  using Rows = std::unique_ptr<PGresult, decltype(&PQclear)>;

  ReplicationSession(const std::string& conninfo, const std::atomic<bool>& stop)
      : connection_(PQconnectdb((conninfo + " replication=true").c_str()), PQfinish), stop_(stop) {}

  PGconn* get() const { return connection_.get(); }
  Status Lost() const { return Status::Error(sqlstate::kConnectionFailure, PQerrorMessage(get())); }

  // Waits a moment for input. False if the session is over.
  bool AwaitInput() const {
    constexpr int kStopCheckMs = 50;
    pollfd socket{PQsocket(get()), POLLIN, 0};
    poll(&socket, 1, kStopCheckMs);
    return !stop_.load() && PQconsumeInput(get()) == 1;
  }

  // Null unless it gives a result of that kind.
  Rows Run(const std::string& command, ExecStatusType wanted) const {
    const bool sent = PQstatus(get()) == CONNECTION_OK && PQsendQuery(get(), command.c_str()) == 1;
    Rows rows = sent ? NextResult() : Rows(nullptr, PQclear);
    if (PQresultStatus(rows.get()) != wanted) {
      rows.reset();
    } else if (wanted == PGRES_TUPLES_OK) {
      NextResult();
    }
    return rows;
  }

 private:
  Rows NextResult() const {
    while (PQisBusy(get()) == 1) {
      if (!AwaitInput()) {
        return {nullptr, PQclear};
      }
    }
    return {PQgetResult(get()), PQclear};
  }

  std::unique_ptr<PGconn, decltype(&PQfinish)> connection_;
  const std::atomic<bool>& stop_;
};

namespace {

constexpr std::chrono::milliseconds kRetryPause{100};

// The second column of the only row, where both commands have what is wanted of them.
Result<std::string> Ask(const ReplicationSession& session, const std::string& command) {
  const ReplicationSession::Rows rows = session.Run(command, PGRES_TUPLES_OK);
  if (!rows || PQntuples(rows.get()) != 1 || PQnfields(rows.get()) < 2) {
    return session.Lost();
  }
  return std::string(PQgetvalue(rows.get(), 0, 1));
}

// As PostgreSQL's receiver does it: replay finds a timeline only if no id below it lacks a file.
Status FetchHistories(const ReplicationSession& session, const std::string& data_directory,
                      Timeline own, Timeline theirs) {
  for (uint32_t id = own.value() + 1; id <= theirs.value(); ++id) {
    const std::string path = data_directory + "/pg_wal/" + archive::HistoryFileName(Timeline(id));
    if (identity::FileExists(path)) {
      continue;
    }
    const Result<std::string> text = Ask(session, "TIMELINE_HISTORY " + std::to_string(id));
    Status stored = text.ok() ? identity::WriteFileDurably(path, text.value()) : text.status();
    if (!stored.ok()) {
      return stored;
    }
  }
  return Status::Ok();
}

Status TakeMessage(std::string_view message, WalSegmentWriter& writer) {
  const std::optional<std::string_view> wal = stream::WalOfMessage(message, writer.next().value());
  return wal ? writer.Append(*wal)
             : Status::Error(sqlstate::kConnectionFailure, "unexpected message in the WAL stream");
}

bool SendStatusUpdate(const ReplicationSession& session, Lsn flushed, Lsn replayed) {
  const std::string update = stream::StatusUpdate(flushed.value(), replayed.value());
  return PQputCopyData(session.get(), update.data(), static_cast<int>(update.size())) == 1 &&
         PQflush(session.get()) == 0;
}

}  // namespace

BacklogReceiver::BacklogReceiver(Options options)
    : options_(std::move(options)), thread_(raft::StartThread("pgquorum wal", [this] { Run(); })) {}

BacklogReceiver::~BacklogReceiver() {
  Stop();
  thread_.join();
}

void BacklogReceiver::Stop() {
  const std::lock_guard lock(mutex_);
  stop_.store(true);
  stopped_.notify_one();
}

BacklogReceiver::Progress BacklogReceiver::progress() const {
  const std::lock_guard lock(mutex_);
  return progress_;
}

void BacklogReceiver::Run() {
  while (!stop_.load()) {
    const Status ended = ReceiveTimeline();
    std::unique_lock lock(mutex_);
    progress_.streaming = false;
    progress_.error = stop_.load() ? "" : ended.message();
    stopped_.wait_for(lock, kRetryPause, [&] { return ended.ok() || stop_.load(); });
  }
  const std::lock_guard lock(mutex_);
  progress_.running = false;
}

// The timeline of the upstream's history on which the WAL here goes on.
Result<Position> BacklogReceiver::ChooseStart(ReplicationSession& session) const {
  Position start = std::max(options_.from, progress().flushed);
  const Result<std::string> answer = Ask(session, "IDENTIFY_SYSTEM");
  if (!answer.ok()) {
    return answer.status();
  }
  const Timeline theirs(static_cast<uint32_t>(std::strtoul(answer.value().c_str(), nullptr, 10)));
  if (theirs <= start.timeline) {
    return start;
  }
  if (Status fetched = FetchHistories(session, options_.data_directory, start.timeline, theirs);
      !fetched.ok()) {
    return fetched;
  }
  const auto ancestors = ReadTimelineHistory(options_.data_directory, theirs);
  if (!ancestors.ok()) {
    return ancestors.status();
  }
  const std::vector<failover::TimelineSwitch>& line = ancestors.value();
  for (std::size_t i = 0; i < line.size(); ++i) {
    // A sender may have gone past the switch, with the part of a record.
    if (line[i].timeline == start.timeline && line[i].end <= start.lsn) {
      start = {i + 1 < line.size() ? line[i + 1].timeline : theirs, line[i].end};
    }
  }
  return start;
}

// Ok at the end of a timeline.
Status BacklogReceiver::ReceiveTimeline() {
  ReplicationSession session(options_.conninfo, stop_);
  const Result<Position> start = ChooseStart(session);
  if (!start.ok()) {
    return start.status();
  }
  const Timeline timeline = start.value().timeline;
  WalSegmentWriter writer(options_.data_directory + "/pg_wal", options_.segment_size,
                          start.value());
  const std::string command = "START_REPLICATION SLOT \"" + options_.slot + "\" " +
                              failover::ToString(writer.next()) + " TIMELINE " +
                              std::to_string(timeline.value());
  return session.Run(command, PGRES_COPY_BOTH) ? Stream(session, writer, timeline) : session.Lost();
}

Status BacklogReceiver::Stream(ReplicationSession& session, WalSegmentWriter& writer,
                               Timeline timeline) {
  const Position before = progress().flushed;
  for (;;) {
    char* data = nullptr;
    const int size = PQgetCopyData(session.get(), &data, 1);
    const std::unique_ptr<char, decltype(&PQfreemem)> message(data, PQfreemem);
    Status status =
        size > 0 ? TakeMessage({data, static_cast<std::size_t>(size)}, writer) : writer.Flush();
    if (!status.ok()) {
      return status;
    }
    if (size > 0) {
      continue;
    }
    const Position flushed = writer.flushed() ? Position{timeline, writer.flushed()} : before;
    {
      const std::lock_guard lock(mutex_);
      progress_.streaming = true;
      progress_.flushed = std::max(progress_.flushed, flushed);
      progress_.error.clear();
    }
    if (size == -1 && flushed > before) {
      return Status::Ok();
    }
    if (size < 0 || !SendStatusUpdate(session, writer.flushed(), Lsn(replayed_.load())) ||
        !session.AwaitInput()) {
      return session.Lost();
    }
  }
}

}  // namespace pgquorum::consensus
