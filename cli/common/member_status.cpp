#include "cli/common/member_status.h"

#include "transport/client.h"

namespace pgquorum::cli {

Result<identity::TextRecord> AskMemberStatus(const fs::path& state_directory,
                                             const identity::Endpoint& raft, int timeout_ms) {
  transport::ClientOptions options{.pki_directory = state_directory / identity::kPkiDirectory,
                                   .host = raft.host,
                                   .port = raft.port,
                                   .timeout_ms = timeout_ms};
  const Result<std::string> secure = transport::QueryStatus(options);
  // A cluster with pgquorum.tls = off answers in the clear; the question tells nobody anything.
  options.insecure = true;
  const Result<std::string> text = secure.ok() ? secure : transport::QueryStatus(options);
  return text.ok() ? identity::TextRecord::Parse(text.value(), "status", 1) : secure.status();
}

}  // namespace pgquorum::cli
