#include "extension/sharding/session/participant.h"

#include "extension/sharding/codec.h"
#include "extension/sharding/session/remote_error.h"
#include "sharding/catalog_version.h"

namespace pgquorum::sharding {
namespace {

constexpr long kRetryMs = 50;
constexpr long kDeadlockPollMs = 200;
constexpr long kAdoptionMs = 5000;
constexpr long kRollbackMs = 10'000;

std::array<Participant, kMaxGroups> g_participants;
GroupSet g_joined;
GroupSet g_sent_first;

const char* BeginStatement() {
  return IsolationIsSerializable()     ? "BEGIN ISOLATION LEVEL SERIALIZABLE;"
         : IsolationUsesXactSnapshot() ? "BEGIN ISOLATION LEVEL REPEATABLE READ;"
                                       : "BEGIN;";
}

void RaiseIfVictim() {
  CoordinatorSlot& slot = OwnSlot();
  if (slot.victim_pid == MyProcPid &&
      slot.victim_began_us == GetCurrentTransactionStartTimestamp()) {
    slot.victim_pid = 0;
    ++slot.deadlocks;
    ereport(ERROR, (errcode(ERRCODE_T_R_DEADLOCK_DETECTED), errmsg("deadlock detected"),
                    errdetail("The transactions wait for each other across shard groups."),
                    errhint("Run the transaction again.")));
  }
}

void RefuseSecondGroup(int group) {
  GroupSet held;
  for (const int other : g_joined) {
    if (At(other).in_block() || At(other).has_queue() || At(other).wrote()) {
      held.Add(other);
    }
  }
  if (!StandbyMayUse(group, held)) {
    RefuseOnStandby("use several shard groups at once");
  }
}

}  // namespace

void Participant::Join(int group) {
  PGQUORUM_CHECK(part_ == Part::kNone && !in_block() && !has_queue());
  RequireCoordinator();
  if (IsolationIsSerializable() && !g_joined.empty()) {
    Unsupported(
        "a SERIALIZABLE transaction cannot use several shard groups",
        "Use REPEATABLE READ, or restrict each statement to one value of the distribution key.");
  }
  const GroupAddress address = AddressOf(group);
  presented_ = VersionToPresent(group);
  if (!link_.LeadsTo(address) || link_.epoch() != presented_.epoch ||
      link_.timeline() < presented_.timeline) {
    link_.Disconnect();
  }
  group_ = group;
  namestrcpy(&name_, address.name);
  for (StringInfo buffer : {&queue_, &sent_, &releases_}) {
    if (buffer->data == nullptr) {
      InContext(TopMemoryContext, [buffer] { initStringInfo(buffer); });
    }
  }
  part_ = Part::kReader;
}

// An interrupt can leave a connection that the group has not accepted yet.
bool Participant::Open(StringInfo failures) {
  return link_.timeline() != 0 ||
         link_.OpenGroup(group_, failures, {presented_.coordinator, presented_.epoch});
}

void Participant::Connect() {
  for (const Stopwatch waited = Stopwatch::Started(); link_.timeline() == 0;) {
    StringInfo failures = makeStringInfo();
    if (Open(failures)) {
      return;
    }
    if (OnStandby()) {
      RaiseOutdated();
    }
    if (link_.refused()) {
      // After a switchover of the pair, the resolver is about to adopt the group.
      if (GroupSet{OwnSlot().unreachable}.Has(group_) ||
          waited.HasRun(Min(kAdoptionMs, *Preloaded().timeout_ms))) {
        RaiseRemoteError(link_.result(), name());
      }
      WakeResolver();
    }
    if (waited.HasRun(*Preloaded().timeout_ms)) {
      ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                      errmsg("could not reach the primary of shard group \"%s\"", name()),
                      errdetail_log("%s", pchomp(failures->data)),
                      errhint("See system.shard_groups and the server log.")));
    }
    Nap(kRetryMs);
  }
}

void Participant::AwaitSettled() {
  if (OnStandby()) {
    return;  // the group itself waits for prepared branches
  }
  for (const Stopwatch waited = Stopwatch::Started(); !IsSettled(group_); Nap(kRetryMs)) {
    WakeResolver();
    if (!in_block()) {
      Connect();  // its error says more
    }
    if (waited.HasRun(*Preloaded().timeout_ms)) {
      ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                      errmsg("the commits of shard group \"%s\" are not resolved yet", name()),
                      errhint(OwnSlot().resolver_pid == 0
                                  ? "The resolver does not run: increase max_worker_processes."
                                  : "See system.shard_groups.")));
    }
  }
}

bool Participant::Supports(GroupLevel level) {
  if (link_.timeline() == 0) {
    RequireIntact();
    Connect();
  }
  return link_.level() >= level;
}

void Participant::SendBegin() {
  if (!in_block() && link_.timeline() != 0) {
    link_.Send(BeginStatement());
  }
}

bool Participant::TryBegin(const Stopwatch& since_sent) {
  if (!in_block() && link_.timeline() != 0) {
    depth_ = TryReceive(since_sent) ? 1 : 0;
  }
  // There was no connection, or the group has closed it.
  if (!in_block() && link_.OpenUnlessUnreachable(group_)) {
    SendBegin();
    depth_ = TryReceive() ? 1 : 0;
  }
  return in_block();
}

bool Participant::TryReceive(const Stopwatch& since_sent) {
  while (!link_.Await(kDeadlockPollMs) && !GroupSet{OwnSlot().unreachable}.Has(group_)) {
    if (since_sent.HasRun(kUnreachableMs)) {
      MarkUnreachable(group_);
    }
  }
  if (link_.succeeded()) {
    return true;
  }
  link_.Disconnect();
  depth_ = wrote() ? depth_ : 0;
  return false;
}

void Participant::RaiseLost() {
  if (OnStandby()) {
    Preloaded().redirect_to_primary();
  }
  ereport(
      ERROR,
      (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
       errmsg("shard group \"%s\" has lost its part of the transaction", name()),
       errdetail("Its primary changed, the connection broke, or an earlier write failed there."),
       errhint("Run the transaction again.")));
  pg_unreachable();
}

void Participant::RequireIntact() {
  if (in_block() && link_.transaction_status() != PQTRANS_INTRANS) {
    RaiseLost();
  }
}

void Participant::OpenSavepoints(int level) {
  StringInfo sql = makeStringInfo();
  for (int next = depth_ + 1; next <= level; ++next) {
    appendStringInfoString(sql, next == 1 ? BeginStatement() : psprintf("SAVEPOINT s%d;", next));
  }
  Send(sql->data);
  depth_ = level;
  Receive();
}

StringInfo Participant::Queue(Access access) {
  PGQUORUM_CHECK(part_ != Part::kNone);
  if (OnStandby()) {
    RefuseSecondGroup(group_);
  }
  const int level = GetCurrentTransactionNestLevel();
  if (has_queue() && queue_level_ != level) {
    Call(group_);
  }
  if (depth_ < level &&
      (in_block() || IsolationUsesXactSnapshot() || (access == Access::kWrite && level > 1))) {
    OpenSavepoints(level);
  }
  if (access == Access::kWrite && !wrote()) {
    AwaitSettled();
    part_ = Part::kWriter;
  }
  queue_level_ = level;
  return &queue_;
}

StringInfo Participant::QueueWithoutSavepoint() {
  queue_level_ = GetCurrentTransactionNestLevel();
  return &queue_;
}

void Participant::Release(int number) {
  if (in_block()) {
    Put(&releases_, Op::kRelease, number);
  }
}

void Participant::Transmit() {
  if (sent_sql_ != nullptr) {
    return link_.Send(sent_sql_);
  }
  if (OnStandby()) {
    Put(&releases_, Op::kAdmit, *Preloaded().timeout_ms, presented_.version >> 32,
        presented_.version);
  }
  link_.SendRequest(BytesOf(releases_), BytesOf(sent_));
  resetStringInfo(&releases_);
}

void Participant::Send(const char* sql) {
  PGQUORUM_CHECK(part_ != Part::kNone);
  RequireIntact();
  Connect();
  repeatable_ = !in_block();
  sent_sql_ = sql;
  if (sql == nullptr) {
    std::swap(queue_, sent_);
    resetStringInfo(&queue_);
    depth_ = Max(depth_, wrote() ? 1 : 0);
  }
  Transmit();
}

void Participant::SendLast(const char* sql) {
  PGQUORUM_CHECK(!has_queue() && (wrote() || IsolationIsSerializable()));
  // A catalog change may have ended the connection, and a COMMIT sent there would have an unknown
  // outcome. The first read gets the group's last message, the second the end.
  if (OnStandby() && !(link_.is_open() && link_.AwaitInput(0) && link_.AwaitInput(0))) {
    RaiseLost();
  }
  Send(sql);
}

void Participant::AwaitAnswer() {
  while (!link_.Await(kDeadlockPollMs)) {
    RaiseIfVictim();
    // A frozen primary keeps its connections open.
    if (link_.timeline() < LatestTimeline(group_)) {
      link_.Disconnect();
    }
  }
}

void Participant::Receive() {
  AwaitAnswer();
  for (const Stopwatch waited = Stopwatch::Started(); !link_.is_open(); AwaitAnswer()) {
    if (!repeatable_ || waited.HasRun(*Preloaded().timeout_ms)) {
      RaiseLost();
    }
    Connect();
    Transmit();
  }
  if (!link_.succeeded()) {
    if (OnStandby() && remote::ErrorCode(link_.result()) == kOutdatedStandby) {
      RaiseOutdated();
    }
    RaiseRemoteError(link_.result(), name());
  }
  depth_ = link_.transaction_status() == PQTRANS_IDLE ? 0 : Max(depth_, 1);
}

void Participant::CommitSubtransaction() {
  const int level = GetCurrentTransactionNestLevel();
  queue_level_ = Min(queue_level_, level - 1);
  if (depth_ >= level) {
    depth_ = level - 1;
    // Any allocation would keep the subtransaction's memory until the transaction ends.
    std::array<char, 32> release = {};
    snprintf(release.data(), release.size(), "RELEASE s%d", level);
    // No interrupt may come between the groups: some would keep what the others roll back.
    HOLD_INTERRUPTS();
    link_.Run(release.data(), kRollbackMs);
    RESUME_INTERRUPTS();
  }
}

void Participant::AbortSubtransaction() {
  const int level = GetCurrentTransactionNestLevel();
  if (queue_level_ >= level) {
    resetStringInfo(&queue_);
  }
  if (!in_block() && link_.transaction_status() != PQTRANS_IDLE) {
    link_.Disconnect();
  }
  link_.Cancel(kRetryMs, kRollbackMs);
  if (depth_ >= level) {
    depth_ = level - 1;
    if (!link_.Run(psprintf("ROLLBACK TO s%d; RELEASE s%d", level, level), kRollbackMs)) {
      link_.Disconnect();
    }
  }
}

void Participant::BeginReset() {
  link_.Finish(kRetryMs);
  if (link_.is_open() && link_.transaction_status() != PQTRANS_IDLE) {
    link_.Send("ROLLBACK");
  }
}

void Participant::FinishReset() {
  link_.Finish(kSilenceMs);
  if (link_.transaction_status() != PQTRANS_IDLE) {
    link_.Disconnect();
  }
  resetStringInfo(&queue_);
  resetStringInfo(&releases_);
  depth_ = 0;
  part_ = Part::kNone;
}

Participant& At(int group) {
  Participant& participant = g_participants[static_cast<Size>(group)];
  if (!g_joined.Has(group)) {
    participant.Join(group);
    g_joined.Add(group);
  }
  return participant;
}

GroupSet Participants() {
  return g_joined;
}

GroupSet Writers() {
  GroupSet writers;
  for (const int group : g_joined) {
    if (At(group).wrote()) {
      writers.Add(group);
    }
  }
  return writers;
}

void ResetParticipants() {
  for (const int group : g_joined) {
    At(group).BeginReset();
  }
  for (const int group : g_joined) {
    At(group).FinishReset();
  }
  g_joined = g_sent_first = {};
}

void DisconnectGroups() {
  for (Participant& participant : g_participants) {
    participant.link().Disconnect();
  }
}

void SendFirst(int group) {
  g_sent_first = GroupSet::Of(group);
}

void Exchange(GroupSet groups) {
  if (!g_sent_first.empty()) {
    Exchange(std::exchange(g_sent_first, {}));
  }
  GroupSet asked;
  for (const int group : groups) {
    if (At(group).has_queue()) {
      At(group).Send();
      asked.Add(group);
    }
  }
  for (const int group : asked) {
    At(group).Receive();
  }
}

StringInfoData Call(int group) {
  Exchange(GroupSet::Of(group));
  return At(group).link().Reply();
}

char* RunSql(int group, const char* sql, Access access) {
  StringInfo request = At(group).Queue(access);
  Put(request, Op::kSql, access == Access::kWrite);
  PutBytes(request, sql);
  StringInfoData reply = Call(group);
  char* value = GetText(&reply);
  // Later statements read the group's rows with this server's command id.
  for (const auto next = Get<CommandId>(&reply);
       access == Access::kWrite && GetCurrentCommandId(true) <= next;) {
    CommandCounterIncrement();
  }
  return *value == '\0' ? nullptr : value;
}

int NextNumber() {
  static int number = 0;
  return number = number % PG_INT32_MAX + 1;
}

}  // namespace pgquorum::sharding
