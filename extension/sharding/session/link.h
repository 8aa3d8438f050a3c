// A connection to a group or a standby, with at most one request under way. Its functions raise
// only for an interrupt, so they also serve after a commit and during an abort.
#pragma once

#include "extension/sharding/catalog.h"
#include "extension/sharding/coordinator.h"

#include <libpq-fe.h>

namespace pgquorum::sharding {

// How long a server may be silent while others wait for this process.
inline constexpr long kSilenceMs = 1000;

class Link {
 public:
  // Tries each host once. On failure, appends the reasons.
  bool Open(const char* conninfo, const char* application_name, const char* options,
            StringInfo failures);
  // To a group's primary, as pgquorum_shard.
  bool OpenPrimary(const GroupAddress& address, StringInfo failures);
  // The same, and the group accepts this coordinator. A refusal stays in result().
  bool OpenGroup(const GroupAddress& address, StringInfo failures);
  void Close();
  bool is_open() const { return connection_ != nullptr; }
  // Of the server, when OpenGroup() reached it.
  uint64 timeline() const { return timeline_; }
  bool LeadsTo(const GroupAddress& address) const {
    return timeline_ != 0 && fingerprint_ == address.Fingerprint();
  }

  void SendSql(const char* sql);
  void SendRequest(std::string_view first, std::string_view second = {});
  // False if the answer is still to come. A server that has ceased to be the primary is closed.
  bool Await(long timeout_ms);
  // Closes a silent connection. Returns succeeded().
  bool Finish(long timeout_ms);
  bool Run(const char* sql, long timeout_ms);
  void Cancel();

  bool succeeded() const {
    return is_open() && !busy_ && PQresultStatus(result_) != PGRES_FATAL_ERROR;
  }
  PGTransactionStatusType state() const { return PQtransactionStatus(connection_); }
  // Both are valid until the next request.
  const PGresult* result() const { return result_; }
  StringInfoData Reply() const;

 private:
  void Sent(int outcome);
  bool Poll();
  bool AwaitInput(long timeout_ms);

  PGconn* connection_ = nullptr;
  PGresult* result_ = nullptr;
  WaitEventSet* input_ = nullptr;  // kept, because making one takes five system calls
  uint64 timeline_ = 0;
  Size fingerprint_ = 0;
  bool busy_ = false;
};

}  // namespace pgquorum::sharding
