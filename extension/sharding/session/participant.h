// The part of the session's transaction that runs at one group. Operations wait in a queue until
// an answer is needed. The group opens a transaction block by itself when it has something to keep.
#pragma once

#include "extension/sharding/session/link.h"
#include "extension/sharding/standby/versions.h"

namespace pgquorum::sharding {

// kWrite includes row locks: they must last until the commit.
enum class Access { kRead, kWrite };

class Participant {
 public:
  // The buffer for operations of the current subtransaction.
  StringInfo Queue(Access access);
  // For operations that leave nothing to roll back. Does not raise.
  StringInfo QueueWithoutSavepoint();
  bool has_queue() const { return queue_.len > 0; }
  // Goes with the next request, if there is one. Does not raise.
  void Release(int number);

  // Sends the queue, or else `sql`, which must stay valid until Receive() returns.
  void Send(const char* sql = nullptr);
  // Sends COMMIT or PREPARE TRANSACTION, after the queue.
  void SendLast(const char* sql);
  // Raises the group's error. Sends again to a new primary if the transaction had nothing there.
  void Receive();
  // Until the answer has come or the connection is lost.
  void AwaitAnswer();
  // Both wait for pgquorum.shard_timeout at most.
  void Connect();
  void AwaitSettled();
  // Connects if need be.
  bool Supports(GroupLevel level);
  // Begins the block, in two steps so that all groups do it at once. The second connects if need
  // be, without waiting for a failover. False if that fails.
  void SendBegin();
  bool TryBegin(const Stopwatch& since_sent);
  // For a transaction that can do without the group. Unless it succeeds before the group is found
  // unreachable, it disconnects and returns false.
  bool TryReceive(const Stopwatch& since_sent = Stopwatch::Started());

  // Raises unless all that was sent can still commit.
  void RequireIntact();
  void CommitSubtransaction();
  void AbortSubtransaction();
  // Ends what is left of the block, in two steps so that all groups do it at once.
  void BeginReset();
  void FinishReset();

  Link& link() { return link_; }
  const char* name() const { return NameStr(name_); }
  uint64 catalog_version() const { return presented_.version; }
  bool wrote() const { return part_ == Part::kWriter; }
  bool in_block() const { return depth_ > 0; }

 private:
  friend Participant& At(int group);

  // kNone --Join--> kReader --Queue(kWrite)--> kWriter, and from each --FinishReset--> kNone.
  enum class Part : uint8_t {
    kNone,    // not among Participants()
    kReader,  // the transaction commits without it, unless it is SERIALIZABLE
    kWriter,  // it takes part in the commit, even if a subtransaction has rolled its writes back
  };

  void Join(int group);
  bool Open(StringInfo failures);
  void Transmit();
  void OpenSavepoints(int level);
  [[noreturn]] void RaiseLost();

  Part part_ = Part::kNone;
  int group_ = 0;
  PublishedVersion presented_;
  NameData name_ = {};
  Link link_;
  StringInfoData queue_ = {};
  StringInfoData sent_ = {};
  StringInfoData releases_ = {};
  const char* sent_sql_ = nullptr;
  int queue_level_ = 0;      // the nesting level that the queue belongs to
  int depth_ = 0;            // the nesting level at the group; 0 outside a block
  bool repeatable_ = false;  // the request under way is the first of its block
};

// Adds the group to the transaction. Raises only when it is new to it.
Participant& At(int group);
GroupSet Participants();
GroupSet Writers();
void ResetParticipants();
// At the end of the process. Otherwise each group would log a lost connection.
void DisconnectGroups();

// Sends the queues of these groups at once, and waits for all.
void Exchange(GroupSet groups);
// What is queued for this group must be answered before any other queue is sent.
void SendFirst(int group);
StringInfoData Call(int group);
// Runs a statement in the transaction, and returns its first value or null.
char* RunSql(int group, const char* sql, Access access = Access::kWrite);

// A number for a snapshot or cursor.
int NextNumber();

}  // namespace pgquorum::sharding
