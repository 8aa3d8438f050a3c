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
  // Gives a backend of release 0.2.0 a client's session, unless it has it.
  void Restore(const SessionRestore& session);
  // Only between requests, and if the backend serves_sessions().
  void SendCommand(std::string_view command);
  // Ends a batch that only_prepared().
  void SendHiddenSync() { Send(Frame('S'), {.type = 'S', .hidden = true}); }
  // Opens a transaction that can only be rolled back.
  void BeginLostTransaction();
  // Opens one with `sql`, and lets it fail.
  void BeginFailedTransaction(const std::string& sql);
  // Parse, Describe and Close must be whole. `settings`: the client's, as last reported.
  Forwarded Forward(const Message& request, std::string_view settings);
  Response OnResponse(const Message& response);
  // The last response, an error, with the client's name for its statement.
  std::string WithOwnName(const Message& error);
  // The backend is gone, and the client gets an error in place of all that is unanswered.
  void FailAll() { Undo(pending_.end()); }
  void OnParseContext(std::string_view report);
  // The client's statements as of the request that runs now. An empty name lists all.
  std::vector<NamedStatement> Statements(std::string_view name) const;

  // Of the last ReadyForQuery: I, T or E.
  char transaction_status() const { return status_; }
  // Everything is answered, up to a ReadyForQuery.
  bool settled() const { return pending_.empty() && !unsynced_; }
  // The last request is complete and not answered yet.
  bool awaits_ready() const { return !pending_.empty() && !unsynced_ && !copying_; }
  // The client has sent something that the server may have acted on, and has not answered.
  bool in_doubt() const;
  Unanswered unanswered() const;
  // After the failure of the only unanswered request; 0 if that depends on where it fails.
  char status_after_failure(bool in_transaction) const;
  // Everything is answered. No Sync has come, but nothing has run either.
  bool only_prepared() const { return pending_.empty() && unsynced_ && !ran_ && !skipping_; }
  // The client waits for nothing but ReadyForQuery.
  bool may_hold_replies() const { return awaits_ready() && !client_flushed_; }
  // The client has sent a statement behind the one that runs, or may suspend a portal.
  bool may_redirect_late() const;
  // False once the router cannot tell what the server will still answer.
  bool reusable() const { return reusable_; }

 private:
  struct Pending {
    char type = 0;
    bool hidden = false;
    bool fails = false;  // on purpose: a stale statement's Bind, or a hidden query
    std::shared_ptr<Description> description = {};  // of a hidden Describe
    std::string name = {};  // the client's, of a statement that the server knows by another
    std::shared_ptr<std::pair<std::string, Prepared>> closed = {};
    std::function<void()> undo = {};  // if it fails, or is skipped
  };

  void Send(std::string_view bytes, Pending pending);
  Forwarded Wait();
  Forwarded ForwardQuery(const Message& request);
  Forwarded ForwardParse(const Message& request, std::string_view settings);
  Forwarded ForwardUse(const Message& request);
  Forwarded ForwardClose(const Message& request);
  std::function<void()> ReplaceUnnamed(const std::shared_ptr<const Statement>& statement);
  void ProvideUnnamed();
  void Parse(const Prepared& prepared, Pending pending, std::string_view parameters = {});
  void NoteEffect(BlockEffect effect) { effect_ = effect_ ? Combine(*effect_, effect) : effect; }
  void Undo(const std::deque<Pending>::iterator& end);
  Response OnError();
  Response Complete(std::string_view request_types);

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
  bool ran_ = false;                  // Bind or Execute was sent after the last Sync
  bool client_flushed_ = false;       // in an unanswered request
  bool several_ = false;  // a Query may have several statements, or an Execute has a limit
  std::optional<BlockEffect> effect_;  // of the unanswered statements
  std::string failed_name_;
  Prepared reparsed_;  // for the request that waits
};

}  // namespace pgquorum::router

#include "base/pure.h"
