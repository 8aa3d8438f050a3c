#include "router/client.h"

#include "router/bug.h"

#include "base/pure.h"

namespace pgquorum::router {

void Client::MoveTo(Backend& backend, Exchange& exchange, uint64_t lease) {
  Backend::Contents& contents = backend.contents();
  const bool stays = last_lease != 0 && contents.last_lease == last_lease;
  const bool reader = IsReader(backend.purpose());
  if (!backend.serves_sessions()) {
    exchange.Restore({reported->settings, application_name, stays});
    if (!reader) {
      sequences.clear();  // it would not report newer values
    }
  } else if (!stays || state.in_transaction() || backend.purpose() != Purpose::kReadWrite) {
    const bool same =
        backend.state()->settings == reported->settings || PGQUORUM_ROUTER_BUG(kSettingsKept);
    const bool names_resume = !resumption.custom_names.empty() || !reported->extras;
    const ClientSwitch next{pid,
                            lease,
                            address,
                            port,
                            tls,
                            application_name,
                            same ? std::nullopt : std::optional(reported->settings),
                            names_resume ? resumption.custom_names : reported->extras->custom_names,
                            reader ? "" : sequences,
                            channels,
                            site_commit,
                            placement.MinPosition(*reported),
                            placement.seen_on_standby(),
                            state.in_transaction()};
    exchange.SendCommand(ControlBody(Topic::kSwitch, next));
  }
  contents.last_client = pid;
  placement.NoteTransaction();
  if (backend.serves_sessions() || !reader) {
    contents.last_lease = last_lease = lease;
  }
  if (state.transaction_lost()) {
    exchange.BeginLostTransaction();
  } else if (state.in_transaction()) {
    if (state.status() == 'E') {
      exchange.BeginFailedTransaction(resumption.sql);
    } else {
      exchange.SendHidden(resumption.sql);
    }
    if (resumption.started_at != 0 && backend.serves_sessions()) {
      exchange.SendCommand(ControlBody(Topic::kResume, resumption.started_at));
    }
  }
  if (std::exchange(cancelled, false) && backend.serves_sessions()) {
    exchange.SendCommand(ControlBody(Topic::kSignal, pid));  // the backend fails the request
  }
}

bool Client::Note(Topic topic, std::string_view report, Backend& backend) {
  const auto reported_position = [report] {
    return Decode<WalPosition>(report).value_or(WalPosition());
  };
  if (topic == Topic::kSeen) {
    const SeenCommits seen = Decode<SeenCommits>(report).value_or(SeenCommits());
    placement.NoteSeen(seen.position, seen.on_standby);
  } else if (topic == Topic::kCommit) {
    placement.NoteCommit(reported_position());
  } else if (topic == Topic::kChanged) {
    placement.NoteChanges(
        Decode<std::vector<ChangedPage>>(report).value_or(std::vector<ChangedPage>()));
  } else if (topic == Topic::kMigrates) {
    placement.NoteMigration();
  } else if (topic == Topic::kAwaited) {
    placement.NoteAwaited(reported_position());
  } else if (topic == Topic::kSequences) {
    if (report.starts_with(kAppendedSequences)) {
      sequences += report;
    } else {
      sequences = report;
    }
  } else if (topic == Topic::kSiteCommit) {
    site_commit = Decode<uint64_t>(report).value_or(0);
  } else if (topic == Topic::kDeallocate) {
    const std::string name = Decode<std::string>(report).value_or("");
    statements.Deallocate(name);
    backend.contents().statements.Deallocate(name);
  } else {
    return false;
  }
  return true;
}

}  // namespace pgquorum::router
