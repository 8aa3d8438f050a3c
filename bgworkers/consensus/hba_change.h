// One node's part in replacing pg_hba.conf. Both steps are begun by the first call and then polled:
// the parser runs in a process of its own, and the file is synced on a thread.
//
// Main thread of the worker only.
#pragma once

#include <cstdint>
#include <future>
#include <optional>
#include <string>
#include <utility>

#include "base/status.h"
#include "cluster/policy/hba_rules.h"

namespace pgquorum::consensus {

class HbaChange {
 public:
  // `session`, if there is one, must be able to log in again.
  HbaChange(hba::ManagedFile file, std::optional<hba::Session> session)
      : file_(std::move(file)), session_(std::move(session)) {}

  // Would this server load the file, and can it be written? Nullopt while that is not known.
  std::optional<Status> Check();
  // Replaces the file durably, and has the server reload it. Fails unless Check() has succeeded.
  std::optional<Status> Install();
  // The file is being written; no other change may begin.
  bool Installing();

 private:
  Status BeginCheck();
  Status JudgeRules(const std::string& staged) const;
  Status ReadVerdict() const;

  hba::ManagedFile file_;
  std::optional<hba::Session> session_;
  uint32_t check_id_ = 0;  // 0 until the parser's process is started
  Status rules_verdict_;   // told only if the parser has no objection
  std::optional<Status> checked_;
  std::future<Status> writing_;
  std::optional<Status> installed_;
};

}  // namespace pgquorum::consensus
