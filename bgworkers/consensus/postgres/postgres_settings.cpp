// The text of the settings: postgres_config.h without the server.
#include "base/quoting.h"
#include "bgworkers/consensus/postgres/postgres_config.h"

#include <array>
#include <cstdio>

#include "cluster/policy/parameter_policy.h"
#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"
#include "cluster/identity/start_guard.h"
#include "sqlstates.h"

namespace pgquorum::consensus {

namespace {

void AppendOption(std::string* conninfo, const char* key, std::string_view value) {
  if (!conninfo->empty()) {
    *conninfo += ' ';
  }
  *conninfo += key;
  *conninfo += '=';
  *conninfo += QuoteConninfo(value);
}

void AppendLine(std::string* text, const char* name, std::string_view value) {
  *text += name;
  *text += " = ";
  *text += QuoteSetting(value);
  *text += '\n';
}

}  // namespace

std::string StandbyName(std::string_view node, failover::Timeline timeline) {
  return std::string(node) + ".t" + std::to_string(timeline.value());
}

std::string BuildPrimaryConninfo(const Upstream& upstream) {
  const bool unix_socket =
      !upstream.host.empty() && (upstream.host.front() == '/' || upstream.host.front() == '@');
  const bool pinned = upstream.tls && !unix_socket && !upstream.pinned_member.empty();
  const identity::MemberHost target =
      pinned ? identity::HostForMember(upstream.pinned_member, upstream.host)
             : identity::MemberHost{upstream.host, ""};
  std::string text;
  AppendOption(&text, "host", target.host);
  AppendOption(&text, "port", std::to_string(upstream.port));
  AppendOption(&text, "user", upstream.user);
  AppendOption(&text, "application_name", upstream.application_name);
  if (upstream.tls && !unix_socket) {
    AppendOption(&text, "sslmode", "verify-ca");
    AppendOption(&text, "sslrootcert",
                 pinned ? identity::TrustAnchorPath(upstream.pki_directory, upstream.pinned_member)
                        : upstream.pki_directory + "/ca.crt");
    AppendOption(&text, "sslcert", upstream.pki_directory + "/node.crt");
    AppendOption(&text, "sslkey", upstream.pki_directory + "/node.key");
    AppendOption(&text, "gssencmode", "disable");
  } else {
    AppendOption(&text, "sslmode", "disable");
    AppendOption(&text, "gssencmode", "disable");
  }
  AppendOption(&text, "connect_timeout", std::to_string(upstream.connect_timeout_s));
  AppendOption(&text, "keepalives", "1");
  AppendOption(&text, "keepalives_idle", "2");
  AppendOption(&text, "keepalives_interval", "1");
  AppendOption(&text, "keepalives_count", "3");
  AppendOption(&text, "tcp_user_timeout", std::to_string(upstream.tcp_user_timeout_ms));
  // Otherwise libpq takes these from the server's environment (PGHOSTADDR and so on).
  AppendOption(&text, "hostaddr", target.hostaddr);
  AppendOption(&text, "target_session_attrs", "any");
  AppendOption(&text, "channel_binding", "prefer");
  if (pinned) {
    AppendOption(&text, "sslsni", "1");
  }
  return text;
}

bool IsPinnedConninfo(std::string_view conninfo) {
  return conninfo.ends_with(" sslsni='1'");
}

Result<std::string> BuildSynchronousStandbyNames(uint32_t g,
                                                 const std::vector<std::string>& names) {
  if (g > names.size()) {
    return Status::Error(sqlstate::kInvalidParameterValue,
                         "cannot wait for " + std::to_string(g) + " of " +
                             std::to_string(names.size()) + " standbys");
  }
  if (g == 0) {
    return std::string();
  }
  std::string text = "ANY " + std::to_string(g) + " (";
  for (std::size_t i = 0; i < names.size(); ++i) {
    text += i == 0 ? "\"" : ",\"";
    for (char c : names[i]) {
      text += c;
      if (c == '"') {
        text += c;
      }
    }
    text += '"';
  }
  return text + ")";
}

// PostgreSQL falls back to an older timeline's segment, so one at or after that timeline's end is
// never given: it may hold WAL that a failover has discarded. Neither is a history file, which
// could lead to a timeline that has not settled. An exit status above 125 would end the server.
std::string BuildRestoreCommand(const failover::History& history, failover::Lsn from,
                                uint32_t segment_size, const std::string& config_file,
                                const std::string& stanza) {
  const auto hex = [](uint64_t number) {
    std::array<char, 9> digits = {};
    std::snprintf(digits.data(), digits.size(), "%08X", static_cast<unsigned>(number));
    return std::string(digits.data());
  };
  const auto word = [](const std::string& text) {
    std::string quoted = "'";
    for (const char c : text) {
      quoted += c == '\'' ? "'\\''" : c == '%' ? "%%" : std::string(1, c);
    }
    return quoted + "'";
  };
  const std::string any_segment(16, '?');
  std::string command = "case %f in ";
  for (const auto& [timeline, end] : history.ancestors) {
    if (end > from) {
      command += hex(timeline.value()) + any_segment + ") [ %f \\< " + hex(timeline.value()) +
                 hex(end.value() >> 32U) + hex((end.value() & UINT32_MAX) / segment_size) + " ];; ";
    }
  }
  return command + hex(history.timeline.value()) + any_segment +
         ") ;; *) false;; esac && pgbackrest --config=" + word(config_file) +
         " --stanza=" + word(stanza) + R"sh( --pg1-path="$(pwd -P)" archive-get %f %p || exit 1)sh";
}

std::string FormatSettings(const PostgresSettings& settings) {
  std::string text =
      "# Written by pgquorum's consensus worker, which replaces it at any time. Do not edit.\n";
  AppendLine(&text, "include_if_exists", parameters::kParameterFile);
  AppendLine(&text, "primary_conninfo", settings.primary_conninfo);
  AppendLine(&text, "primary_slot_name", settings.primary_slot_name);
  AppendLine(&text, "synchronous_standby_names", settings.synchronous_standby_names);
  AppendLine(&text, "pgquorum.sync_generation", std::to_string(settings.sync_generation));
  if (settings.lift_replay_delay || settings.apply_delay_ms != 0) {
    AppendLine(&text, "recovery_min_apply_delay", std::to_string(settings.apply_delay_ms));
  }
  if (settings.lift_replay_delay || !settings.restore_command.empty()) {
    AppendLine(&text, "restore_command", settings.restore_command);
  }
  if (settings.wal_retrieve_retry_interval_ms != 0) {
    AppendLine(&text, "wal_retrieve_retry_interval",
               std::to_string(settings.wal_retrieve_retry_interval_ms) + "ms");
  }
  if (settings.skip_zero_fill) {
    AppendLine(&text, "wal_init_zero", "off");
  }
  return text + boot::kStartGuardLine;
}

}  // namespace pgquorum::consensus
