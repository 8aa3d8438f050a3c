#include "router/exchange.h"

#include <algorithm>
#include <utility>

#include "base/text_codes.h"
#include "router/bug.h"
#include "router/statement_messages.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// More than the server's send buffer holds of the shortest responses.
constexpr std::size_t kMaxPending = 8192;

std::string SetState(std::string_view value) {
  return std::string("SET ") + kStateSetting + " = '" + std::string(value) + "'";
}

}  // namespace

void Exchange::Send(std::string_view bytes, Pending pending) {
  backend_.Send(bytes);
  // The backend reads a command behind each Close, so no client can send it one.
  if (pending.type == 'C' && backend_.serves_sessions()) {
    backend_.Send(Frame('d'));
  }
  flushed_ = pending.type == 'S' || pending.type == 'Q';
  unsynced_ = !flushed_;
  ran_ = unsynced_ && (ran_ || pending.type == 'B' || pending.type == 'E');
  pending_.push_back(std::move(pending));
}

Exchange::Forwarded Exchange::Wait() {
  if (!std::exchange(flushed_, true)) {
    backend_.Send(Frame('H'));
  }
  return Forwarded::kLater;
}

void Exchange::SendHidden(std::string_view sql) {
  backend_.contents().unnamed = nullptr;
  Send(Frame('Q', Terminated(sql)), {.type = 'Q', .hidden = true});
}

void Exchange::Restore(const SessionRestore& session) {
  Backend::Contents& contents = backend_.contents();
  if ((backend_.state()->settings != session.settings && !PGQUORUM_ROUTER_BUG(kSettingsKept)) ||
      contents.application_name != session.application_name ||
      (backend_.state()->used_sequences && !session.keep_sequences)) {
    SendHidden(SetState(ToHex(Encode(session))));
    contents.application_name = session.application_name;
  }
}

void Exchange::SendCommand(std::string_view command) {
  static const std::string close = AboutStatement('C', kNoStatement);
  backend_.Send(close);
  backend_.Send(Frame('d', command));
}

void Exchange::BeginLostTransaction() {
  SendHidden("BEGIN; " + SetState(kLostTransaction));
}

void Exchange::BeginFailedTransaction(const std::string& sql) {
  SendHidden(sql + SetState(kFailedTransaction));
  pending_.back().fails = true;
}

bool Exchange::in_doubt() const {
  return (unsynced_ && !only_prepared()) ||
         std::any_of(pending_.begin(), pending_.end(),
                     [](const Pending& pending) { return !pending.hidden; });
}

Unanswered Exchange::unanswered() const {
  Unanswered result;
  for (const Pending& pending : pending_) {
    const bool last = pending.type == 'S' || pending.type == 'Q';
    if (last && pending.hidden) {
      ++result.hidden_before;
    } else {
      result.messages.append(result.requests == 0 ? 1 : 0, pending.type);
      result.requests += last ? 1 : 0;
    }
  }
  result.requests += unsynced_ ? 1 : 0;
  return result;
}

// What the client sends behind a failed BEGIN must not commit by itself.
char Exchange::status_after_failure(bool in_transaction) const {
  if (effect_ == BlockEffect::kUncertain || !reusable_ || unanswered().requests != 1) {
    return 0;
  }
  return effect_ == BlockEffect::kBegins || (in_transaction && effect_ != BlockEffect::kEnds) ? 'E'
                                                                                              : 'I';
}

bool Exchange::may_redirect_late() const {
  return several_ || std::ranges::count(pending_, 'E', &Pending::type) > 1;
}

std::vector<NamedStatement> Exchange::Statements(std::string_view name) const {
  std::vector<NamedStatement> found;
  const auto add = [&](const auto& entry) {
    if ((name.empty() || entry.first == name) && entry.second.confirmed()) {
      found.push_back(entry.second.Named(entry.first));
    }
  };
  std::ranges::for_each(statements_.all(), add);
  for (const Pending& pending : pending_) {
    if (pending.closed != nullptr) {
      add(*pending.closed);
    }
  }
  return found;
}

Exchange::Forwarded Exchange::Forward(const Message& request, std::string_view settings) {
  const char type = request.type;
  if (pending_.empty()) {
    names_in_doubt_ = unnamed_in_doubt_ = false;
  }
  if (awaiting_copy_ || pending_.size() >= kMaxPending ||
      (names_in_doubt_ && (type == 'P' || type == 'B' || type == 'D' || type == 'C'))) {
    return Wait();
  }
  // The server ignores Sync during COPY FROM, but answers it if the COPY has just failed.
  if ((skipping_ && type != 'S') || (copying_ && (type == 'S' || type == 'H'))) {
    return Forwarded::kDropped;
  }
  switch (type) {
    case 'Q':
      return ForwardQuery(request);
    case 'P':
      return ForwardParse(request, settings);
    case 'B':
    case 'D':
      return ForwardUse(request);
    case 'C':
      return ForwardClose(request);
    case 'E':
      awaiting_copy_ = copy_bound_;
      several_ = several_ || !request.bytes.ends_with(Int32(0));
      names_in_doubt_ = names_in_doubt_ || deallocate_bound_;
      Send(request.bytes, {type});
      break;
    case 'S':
      skipping_ = false;
      unnamed_in_doubt_ = std::exchange(batch_sets_unnamed_, false) || unnamed_in_doubt_;
      names_in_doubt_ = std::exchange(batch_changes_names_, false) || names_in_doubt_;
      Send(request.bytes, {type});
      break;
    case 'F':
      Send(request.bytes, {'Q'});
      break;
    default:
      client_flushed_ = client_flushed_ || type == 'H';
      copying_ = copying_ && type != 'c' && type != 'f';
      backend_.Send(request.bytes);
  }
  return Forwarded::kSent;
}

// If the request fails or is skipped, the client has no unnamed statement.
std::function<void()> Exchange::ReplaceUnnamed(const std::shared_ptr<const Statement>& statement) {
  backend_.contents().unnamed = statement;
  batch_sets_unnamed_ = true;
  statements_.Put("", {statement, nullptr});
  if (statement == nullptr) {
    return [this] { backend_.contents().unnamed.reset(); };  // needs no memory
  }
  return [this, statement] {
    backend_.contents().unnamed.reset();
    if (const Prepared* own = statements_.Find(""); own != nullptr && own->statement == statement) {
      statements_.Put("", {});
    }
  };
}

Exchange::Forwarded Exchange::ForwardQuery(const Message& request) {
  const std::string_view sql = FieldReader(request.body()).String();
  const QueryClass kind = Classify(sql);
  several_ = MayHaveSeveral(sql);
  names_in_doubt_ = names_in_doubt_ || several_ || kind == QueryClass::kDeallocate;
  NoteEffect(request.missing == 0 ? EffectOn(sql) : BlockEffect::kUncertain);
  Pending pending{.type = 'Q', .undo = ReplaceUnnamed(nullptr)};
  const std::optional<std::string> call =
      kind == QueryClass::kDefinition ? AsExecuteCall(sql) : std::nullopt;
  if (call) {
    Send(Frame('Q', Terminated(*call)), std::move(pending));
  } else {
    Send(request.bytes, std::move(pending));
  }
  return Forwarded::kSent;
}

// `parameters`: the types that an earlier Parse has inferred, which a statement keeps for good.
void Exchange::Parse(const Prepared& prepared, Pending pending, std::string_view parameters) {
  const auto put_in_doubt = [this](const std::shared_ptr<const Statement>& statement) {
    return [this, statement] { backend_.contents().statements.Put({statement, nullptr}); };
  };
  const std::string& name = prepared.statement->server_name;
  backend_.contents().statements.Put(prepared);
  if (const std::optional<Prepared> evicted = backend_.contents().statements.Evict()) {
    Send(AboutStatement('C', evicted->statement->server_name),
         {.type = 'C', .hidden = true, .undo = put_in_doubt(evicted->statement)});
  }
  Send(AboutStatement('C', name), {.type = 'C', .hidden = true});
  Send(parameters.empty()
           ? ParseMessage(*prepared.statement)
           : ParseMessage({name, Terminated(prepared.statement->sql()).append(parameters)}),
       std::move(pending));
  Send(AboutStatement('D', name), {.type = 'D',
                                   .hidden = true,
                                   .description = prepared.description,
                                   .undo = put_in_doubt(prepared.statement)});
}

Exchange::Forwarded Exchange::ForwardParse(const Message& request, std::string_view settings) {
  FieldReader fields(request.body());
  const std::string_view name = fields.String();
  std::string_view definition = fields.rest();
  std::string rewritten;
  if (const std::optional<std::string> call = AsExecuteCall(fields.String())) {
    rewritten = Terminated(*call).append(fields.rest());
    definition = rewritten;
  }
  if (name.empty()) {
    const auto unnamed = std::make_shared<const Statement>(Statement{"", std::string(definition)});
    Send(ParseMessage(*unnamed), {.type = 'P', .undo = ReplaceUnnamed(unnamed)});
    return Forwarded::kSent;
  }
  if (const Prepared* existing = statements_.Find(name)) {
    if (!existing->description->known) {
      return Wait();
    }
    // The server refuses the second of these as it would refuse the client's.
    Parse({existing->statement, std::make_shared<Description>()}, {.type = 'P', .hidden = true});
    Send(ParseMessage({existing->statement->server_name, std::string(definition)}),
         {.type = 'P', .name = std::string(name)});
    return Forwarded::kSent;
  }
  // Only the backend knows whether SQL's PREPARE, which pins, has taken the name.
  if (!backend_.state()->pin.empty() && UnknownName(name) == name) {
    Send(ParseMessage({std::string(name), std::string(3, '\0')}), {.type = 'P', .hidden = true});
    Send(AboutStatement('C', name), {.type = 'C', .hidden = true});
  }
  const Prepared prepared{registry_.Intern(definition, settings), std::make_shared<Description>()};
  statements_.Put(name, prepared);
  batch_changes_names_ = true;
  Parse(prepared, {'P'});
  // The statement counts once it is described.
  pending_.back().undo = [this, on_backend = std::move(pending_.back().undo), prepared,
                          own_name = std::string(name)] {
    on_backend();
    const Prepared* own = statements_.Find(own_name);
    if (own != nullptr && own->description == prepared.description) {
      statements_.Put(own_name, {});
    }
  };
  return Forwarded::kSent;
}

void Exchange::ProvideUnnamed() {
  const Prepared* own = statements_.Find("");
  const std::shared_ptr<const Statement> wanted = own == nullptr ? nullptr : own->statement;
  if (backend_.contents().unnamed == wanted) {
    return;
  }
  backend_.contents().unnamed = wanted;
  batch_sets_unnamed_ = true;
  Send(wanted == nullptr ? AboutStatement('C', "") : ParseMessage(*wanted),
       {.type = wanted == nullptr ? 'C' : 'P', .hidden = true, .undo = [this] {
          backend_.contents().unnamed.reset();
        }});
}

// Bind or Describe.
Exchange::Forwarded Exchange::ForwardUse(const Message& request) {
  FieldReader fields(request.body());
  const bool binds = request.type == 'B';
  const bool of_statement = binds ? (fields.String(), true) : fields.Bytes(1) == "S";
  const std::string_view name = fields.String();
  if (!of_statement || !fields.ok()) {
    reusable_ = reusable_ && fields.ok();
    Send(request.bytes, {request.type});
    return Forwarded::kSent;
  }
  const Prepared* own = statements_.Find(name);
  if (own != nullptr && binds) {
    const QueryClass kind = Classify(own->statement->sql());
    copy_bound_ = copy_bound_ || kind == QueryClass::kCopy;
    deallocate_bound_ = deallocate_bound_ || kind == QueryClass::kDeallocate;
  }
  const auto note_effect = [&,
                            statement = own != nullptr && binds ? own->statement.get() : nullptr] {
    if (statement != nullptr) {
      NoteEffect(EffectOn(statement->sql()));
    }
  };
  if (name.empty()) {
    // If the earlier batch fails, the backend may still have another client's statement.
    if (unnamed_in_doubt_ && !batch_sets_unnamed_) {
      return Wait();
    }
    ProvideUnnamed();
    note_effect();
    Send(request.bytes, {request.type});
    return Forwarded::kSent;
  }
  if (own == nullptr) {
    reparsed_ = {};
    Send(Renamed(request, name, UnknownName(name)), {request.type});
    return Forwarded::kSent;
  }
  const Prepared* copy = backend_.contents().statements.Find(own->statement->server_name);
  bool stale = false;
  if (copy == nullptr || !own->IsServedBy(*copy)) {
    // The client may have kept the description, so the new one is compared before anything runs.
    if (reparsed_.statement != own->statement) {
      reparsed_ = {own->statement, std::make_shared<Description>()};
      Parse(reparsed_, {.type = 'P', .hidden = true}, own->description->parameters);
    }
    if (!reparsed_.description->known) {
      return Wait();
    }
    stale = !own->IsRenewedBy(*reparsed_.description);
    if (!stale) {
      reparsed_.description->prepared_at = own->description->prepared_at;
      statements_.Put(name, reparsed_);
    }
  }
  reparsed_ = {};
  note_effect();
  Send(Renamed(request, name, stale ? kNoStatement : own->statement->server_name),
       {.type = request.type, .fails = stale, .name = std::string(name)});
  return Forwarded::kSent;
}

Exchange::Forwarded Exchange::ForwardClose(const Message& request) {
  FieldReader fields(request.body());
  const bool of_statement = fields.Bytes(1) == "S";
  const std::string_view name = fields.String();
  if (!of_statement || !fields.ok()) {
    Send(request.bytes, {'C'});
    return Forwarded::kSent;
  }
  if (name.empty()) {
    Send(request.bytes, {.type = 'C', .undo = ReplaceUnnamed(nullptr)});
    return Forwarded::kSent;
  }
  const auto closed =
      std::make_shared<std::pair<std::string, Prepared>>(name, statements_.Put(name, {}));
  const auto undo = [this, closed] {
    if (statements_.Find(closed->first) == nullptr) {
      statements_.Put(closed->first, closed->second);
    }
  };
  batch_changes_names_ = true;
  // Under its own name, the backend has it only if SQL has prepared or executed it.
  Send(Renamed(request, name, UnknownName(name)), {.type = 'C', .closed = closed, .undo = undo});
  return Forwarded::kSent;
}

void Exchange::OnParseContext(std::string_view report) {
  const std::optional<ParseContext> context = Decode<ParseContext>(report);
  if (context && !pending_.empty() && pending_.front().description != nullptr) {
    pending_.front().description->settings = context->settings;
    pending_.front().description->prepared_at = context->time.value_or(0);
    pending_.front().description->encoding = context->encoding.value_or(0);
    pending_.front().description->standard_strings = context->standard_strings;
  }
}

Exchange::Response Exchange::Complete(std::string_view request_types) {
  if (pending_.empty() || request_types.find(pending_.front().type) == std::string_view::npos) {
    return Response::kUnexpected;
  }
  const bool hidden = pending_.front().hidden;
  pending_.pop_front();
  awaiting_copy_ = awaiting_copy_ && !pending_.empty();
  return hidden ? Response::kHidden : Response::kForClient;
}

std::string Exchange::WithOwnName(const Message& error) {
  const std::string name = std::exchange(failed_name_, {});
  const std::string_view text = ErrorField(error.body(), 'M');
  const std::size_t at = text.find(kStatementPrefix);
  if (name.empty() || at == text.npos) {
    return std::string(error.bytes);
  }
  const std::size_t end = text.find_first_not_of("0123456789", at + kStatementPrefix.size());
  return Renamed(error, text.substr(at, end - at), name);
}

void Exchange::Undo(const std::deque<Pending>::iterator& end) {
  for (auto skipped = end; skipped != pending_.begin();) {
    if (--skipped; skipped->undo) {
      skipped->undo();
    }
  }
}

Exchange::Response Exchange::OnError() {
  copying_ = false;
  if (pending_.empty() || pending_.front().type == 'S' || pending_.front().type == 'Q') {
    if (pending_.empty() || !pending_.front().hidden) {
      return Response::kForClient;
    }
    return pending_.front().fails ? Response::kHidden : Response::kUnexpected;
  }
  failed_name_ = pending_.front().name;
  const bool stale = pending_.front().fails;
  const auto sync = std::find_if(pending_.begin(), pending_.end(),
                                 [](const Pending& pending) { return pending.type == 'S'; });
  Undo(sync);
  if (sync == pending_.end()) {
    skipping_ = unsynced_ = true;
    awaiting_copy_ = false;
    reparsed_ = {};
  }
  pending_.erase(pending_.begin(), sync);
  return stale ? Response::kStaleStatement : Response::kForClient;
}

Exchange::Response Exchange::OnResponse(const Message& response) {
  const char type = response.type;
  const bool hidden = !pending_.empty() && pending_.front().hidden;
  if (type == 'E') {
    return OnError();
  }
  if (type == 'Z') {
    status_ = response.body().empty() ? 'E' : response.body()[0];
    const Response completed = Complete("SQ");
    if (settled()) {
      client_flushed_ = several_ = false;
      effect_.reset();
    } else if (!hidden && effect_.value_or(BlockEffect::kNone) != BlockEffect::kNone) {
      effect_ = BlockEffect::kUncertain;
    }
    return completed;
  }
  if (type == 'G') {
    // Requests behind a COPY FROM are taken for its data, or ignored.
    reusable_ = reusable_ && pending_.size() == 1;
    copying_ = true;
    awaiting_copy_ = false;
  }
  if (type == 'A' || (!pending_.empty() && pending_.front().type == 'Q')) {
    return hidden && type != 'A' ? Response::kHidden : Response::kForClient;
  }
  if (!pending_.empty() && pending_.front().description != nullptr) {
    pending_.front().description->Note(response);
  }
  switch (type) {
    case '1':
      return Complete("P");
    case '2':
      return Complete("B");
    case '3':
      return Complete("C");
    case 'T':
    case 'n':
      return Complete("D");
    case 'C':
    case 'I':
    case 's':
      return Complete("E");
    default:
      break;
  }
  return hidden ? Response::kHidden : Response::kForClient;
}

}  // namespace pgquorum::router
