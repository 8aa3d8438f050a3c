// The messages between one client and one backend. It knows which request each response answers,
// and so when the backend is free, and it hides the requests that the router adds.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <string_view>

#include "router/backend.h"

namespace pgquorum::router {

class Exchange {
 public:
  enum class Forwarded : uint8_t {
    kSent,
    kDropped,  // the server would ignore it
    kLater,    // offer it again after the next response
  };
  enum class Response : uint8_t {
    kForClient,
    kHidden,
    kStaleStatement,  // an error that stands for StaleStatementError()
    kUnexpected,
  };

  Exchange(Backend& backend, ClientStatements& statements, StatementRegistry& registry)
      : backend_(backend), statements_(statements), registry_(registry) {}

  // A simple query of the router's own.
  void SendHidden(std::string_view sql);
  // Gives the backend a client's session, unless it has it. The arguments are SessionRestore's.
  void Restore(const std::string& settings, const std::optional<std::string>& application_name,
               bool own_sequences, uint64_t site_commit);
  // Opens a transaction that can only be rolled back.
  void BeginLostTransaction();
  // Parse, Describe and Close must be whole. `settings`: the client's, as last reported.
  Forwarded Forward(const Message& request, std::string_view settings);
  Response OnResponse(const Message& response);
  void OnParseContext(uint64_t settings);

  // Of the last ReadyForQuery: I, T or E.
  char transaction_status() const { return status_; }
  // Everything is answered, up to a ReadyForQuery.
  bool settled() const { return pending_.empty() && !unsynced_; }
  // The last request is complete and not answered yet.
  bool awaits_ready() const { return !pending_.empty() && !unsynced_ && !copying_; }
  // The client has sent something that the server may have acted on, and has not answered.
  bool in_doubt() const;
  // False once the router cannot tell what the server will still answer.
  bool reusable() const { return reusable_; }

 private:
  struct Pending {
    char type = 0;
    bool hidden = false;
    bool stale = false;                             // a Bind that is meant to fail
    std::shared_ptr<Description> description = {};  // of a hidden Describe
    std::function<void()> undo = {};                // if it fails, or is skipped
  };

  void Send(std::string_view bytes, Pending pending);
  Forwarded Wait();
  Forwarded ForwardQuery(const Message& request);
  Forwarded ForwardParse(const Message& request, std::string_view settings);
  Forwarded ForwardUse(const Message& request);
  Forwarded ForwardClose(const Message& request);
  std::function<void()> ReplaceUnnamed(const std::shared_ptr<const Statement>& statement);
  void ProvideUnnamed();
  void Parse(const Prepared& prepared, Pending pending);
  Response OnError();
  Response Complete(std::string_view request_types);
  void NoteShape(const Message& response);

  Backend& backend_;
  ClientStatements& statements_;
  StatementRegistry& registry_;
  std::deque<Pending> pending_;
  char status_ = 'I';
  bool unsynced_ = false;  // extended messages were sent after the last Sync
  bool skipping_ = false;  // one of them has failed: the server ignores all up to the next Sync
  bool flushed_ = false;   // nothing was sent after the last Flush, Sync or Query
  bool reusable_ = true;
  bool copy_bound_ = false;        // a portal may be a COPY
  bool deallocate_bound_ = false;  // ... or DEALLOCATE or DISCARD
  bool awaiting_copy_ = false;     // whether the last Execute starts COPY FROM is open
  bool copying_ = false;
  bool batch_sets_unnamed_ = false;   // after the last Sync
  bool unnamed_in_doubt_ = false;     // ... or before it, and that is pending
  bool batch_changes_names_ = false;  // by Parse or Close, after the last Sync
  bool names_in_doubt_ = false;       // the client's statements depend on a pending request
  Prepared reparsed_;                 // for the request that waits
};

}  // namespace pgquorum::router

#include "base/pure.h"
