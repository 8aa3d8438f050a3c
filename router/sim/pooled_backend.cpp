#include "router/sim/pooled_backend.h"

#include <algorithm>
#include <utility>

#include "base/text_codes.h"
#include "router/session_control.h"

namespace pgquorum::router::sim {
namespace {

std::string OutcomeReport(OutcomeKind kind, std::string_view payload = {}) {
  return Frame(kControlMessage, OutcomeBody(kind, payload));
}

}  // namespace

PooledBackend::PooledBackend(Database& database, Pipe& pipe, Purpose purpose, bool current,
                             std::optional<Marking> marking)
    : database_(database), pipe_(pipe), purpose_(purpose), current_(current) {
  Put(Frame('S', Terminated("server_version") + Terminated("15")));
  if (marking) {
    marker_.backend = marking->backend;
    Put(OutcomeReport(OutcomeKind::kMarking, Encode(*marking)));
  }
  Ready();
}

void PooledBackend::Step(uint64_t visible_rows) {
  visible_rows_ = visible_rows;
  if (!lock_.empty() && pipe_.to_router.empty() && !pipe_.peer_closed && !pipe_.router_closed) {
    database_.reported_locks.insert(std::exchange(lock_, ""));
  }
  while (!idle() && database_.wal.confirmed() >= awaited_lsn_ && database_.random.Chance(4, 5)) {
    awaited_lsn_ = 0;
    if (!steps_.empty()) {
      const std::function<void()> step = std::move(steps_.front());
      steps_.pop_front();
      step();
    } else if (const std::optional<Message> request = pipe_.arrived.Peek()) {
      pipe_.arrived.Consume(*request);
      Plan(*request);
    }
  }
}

void PooledBackend::Plan(const Message& request) {
  FieldReader fields(request.body());
  request_type_ = request.type;
  if (request.type == 'S') {
    skipping_ = false;
    commits_ = status_ == 'I';
    PlanCommit(MarkerKind::kExtended, "");
    steps_.emplace_back([this] { Ready(); });
  } else if (skipping_) {
    return;
  } else if (request.type == 'Q') {
    PlanQuery(fields.String());
  } else if (request.type == 'P') {
    fields.String();
    parsed_ = fields.String();
    Put(Frame('1'));
  } else if (request.type == 'B') {
    Put(Frame('2'));
  } else if (request.type == 'E') {
    PlanStatement(parsed_, MarkerKind::kExtended);
  } else if (request.type == 'H') {
    Flush();
  } else if (request.type == 'd' && request.body().starts_with(static_cast<char>(Topic::kSwitch))) {
    const auto next = Decode<ClientSwitch>(request.body().substr(1)).value_or(ClientSwitch());
    tenant_before_ = tenant_ = next.settings.value_or(tenant_);
  } else if (request.type == 'd' && request.body() == OutcomeBody(OutcomeKind::kGuarded)) {
    unguarded_ = false;
  } else if (request.type != 'C') {  // which precedes a command
    pipe_.peer_closed = true;
  }
}

void PooledBackend::PlanQuery(std::string_view sql) {
  for (std::size_t end = sql.find("; "); end != sql.npos; end = sql.find("; ")) {
    PlanStatement(std::string(sql.substr(0, end)), MarkerKind::kPartial);
    sql.remove_prefix(end + 2);
  }
  PlanStatement(std::string(sql), MarkerKind::kQuery);
  steps_.emplace_back([this] { Ready(); });
}

void PooledBackend::PlanStatement(const std::string& sql, MarkerKind place) {
  const std::string tag = Terminated(sql.substr(0, 16));
  steps_.emplace_back([this, sql, place] {
    Run(sql);
    commits_ = sql == "COMMIT" || (place == MarkerKind::kQuery && status_ == 'I');
  });
  PlanCommit(place, tag);
  steps_.emplace_back([this, tag] { Put(Frame('C', tag)); });
}

void PooledBackend::PlanCommit(MarkerKind place, const std::string& tag) {
  steps_.emplace_back([this, place, tag] {
    commits_ = commits_ && !uncommitted_.empty();
    if (commits_) {
      Mark(place, tag);
    }
  });
  steps_.emplace_back([this] {
    if (commits_ && database_.lossy && !had_effects_ && database_.random.Chance(1, 20)) {
      Fail("40P01");  // not 40001, which stands for the router's verdict here
    } else if (commits_) {
      awaited_lsn_ = commit_lsn_ =
          database_.wal.AppendCommit(xid_, std::exchange(uncommitted_, {}));
      unreported_commit_ = database_.wal.end();
      had_effects_ = true;
      steps_.emplace_front([this] { commit_lsn_ = 0; });
    }
  });
}

void PooledBackend::Run(const std::string& sql) {
  const std::string argument = sql.substr(sql.find(' ') + 1);
  if (sql.ends_with("'lost'")) {
    doomed_ = true;
  } else if (sql.starts_with(std::string("SET ") + kStateSetting)) {
    const std::size_t from = sql.find('\'') + 1;
    const std::string bytes = FromHex(sql.substr(from, sql.size() - from - 1)).value_or("");
    tenant_ = Decode<SessionRestore>(bytes).value_or(SessionRestore()).settings;
  } else if (sql == "ROLLBACK" || sql == "COMMIT") {
    const bool commits = std::exchange(status_, 'I') != 'E' && sql == "COMMIT";
    if (std::exchange(doomed_, false) && commits) {
      Fail("40001");
    } else if (!commits) {
      uncommitted_.clear();
    }
  } else if (doomed_ || status_ == 'E') {
    Fail(status_ == 'E' ? "25P02" : "40001");
  } else if (sql == "BEGIN") {
    status_ = 'T';
  } else if (sql.starts_with("SET ")) {
    tenant_ = argument;
  } else if (sql == "SELECT") {
    Put(Frame('D', std::to_string(visible_rows_)));
  } else if (purpose_ != Purpose::kReadWrite) {
    Put(Report(Topic::kRedirect, Workload::kAuto));
    Fail("57014");
  } else {
    Write(sql, {argument, tenant_});
  }
}

void PooledBackend::Write(const std::string& sql, const StoredRow& row) {
  if (sql.starts_with("CALL ")) {
    return Escape(row);
  }
  xid_ = uncommitted_.empty() ? database_.wal.NewXid() : xid_;
  uncommitted_.push_back(row);
  if (sql.starts_with("UPDATE ")) {
    Put(Frame('D', std::to_string(visible_rows_)));
  } else if (sql.starts_with("LOCK ") && identity() != 0) {
    lock_ = row.number;
    database_.replayed_lock |= database_.reported_locks.contains(lock_);
    Put(OutcomeReport(OutcomeKind::kNoReplay));
    Flush();
  }
}

void PooledBackend::Escape(const StoredRow& row) {
  Mark(MarkerKind::kEscape, "");
  awaited_lsn_ = database_.wal.end().lsn;
  steps_.emplace_front([this, row] {
    if (identity() != 0 && !std::exchange(unguarded_, true)) {
      Put(OutcomeReport(OutcomeKind::kUnguarded));
    }
    database_.remote_rows.push_back(row);
    had_effects_ = true;
  });
}

void PooledBackend::Mark(MarkerKind kind, const std::string& tag) {
  if (identity() == 0 || unguarded_) {
    return;
  }
  if (replies_.needs_flush()) {
    Flush();
  }
  replies_.Describe(kind, tag, marker_);
  marker_.session_changed = tenant_ != tenant_before_;
  database_.wal.AppendNoop(uncommitted_.empty() ? 0 : xid_, MarkerRecord(marker_));
}

void PooledBackend::Fail(const char* sqlstate) {
  Put(ErrorMessage("ERROR", Status::Error(sqlstate, "failed")));
  Flush();
  status_ = status_ == 'I' ? 'I' : 'E';
  tenant_ = tenant_before_;
  uncommitted_.clear();
  steps_.clear();
  skipping_ = request_type_ == 'E';
  if (!skipping_) {
    steps_.emplace_back([this] { Ready(); });
  }
}

void PooledBackend::Ready() {
  if (const auto position = std::exchange(unreported_commit_, std::nullopt)) {
    Put(Report(Topic::kCommit, *position));
  }
  if (status_ == 'I' && std::exchange(reported_tenant_, tenant_) != tenant_) {
    SessionState state;
    state.settings = tenant_;
    if (current_) {
      state.extras.emplace().replay = database_.replays;
    }
    Put(Report(Topic::kSessionState, state));
  }
  if (status_ == 'I' && unguarded_ && database_.random.Chance(1, 2)) {
    unguarded_ = false;
    Put(OutcomeReport(OutcomeKind::kGuarded));
  }
  had_effects_ = false;
  tenant_before_ = tenant_;
  Put(Frame('Z', {&status_, 1}));
  Flush();
}

void PooledBackend::Put(const std::string& framed) {
  replies_.Note(framed[0], std::string_view(framed).substr(kHeaderBytes));
  output_ += framed;
}

void PooledBackend::Flush() {
  std::string bytes = std::exchange(output_, "");
  if (pipe_.peer_closed) {
    return;
  }
  if (database_.lossy && request_type_ != 0 && database_.random.Chance(1, 50)) {
    bytes.resize(database_.random.Between(0, bytes.size()));
    pipe_.peer_closed = true;
  }
  pipe_.to_router += bytes;
}

}  // namespace pgquorum::router::sim
