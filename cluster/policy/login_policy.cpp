#include "cluster/policy/login_policy.h"

#include <algorithm>
#include <array>
#include <charconv>

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

using failover::LoginOutcome;

constexpr std::size_t kSqlstateLength = 5;

bool Has(std::string_view text, std::string_view part) {
  return text.find(part) != std::string_view::npos;
}

// The server's part of "... FATAL:  28000: text", from the code on; empty if there is none.
std::string_view ServersPart(std::string_view line) {
  constexpr std::string_view kLead = ":  ";
  const std::size_t lead = line.find(kLead);
  const std::string_view rest =
      lead == std::string_view::npos ? "" : line.substr(lead + kLead.size());
  return rest.size() > kSqlstateLength + 1 && rest[kSqlstateLength] == ':' ? rest : "";
}

// A file that every login needs is missing, unreadable or corrupt.
bool NamesDamage(std::string_view said) {
  return said.starts_with("58") || said.starts_with("XX001") || said.starts_with("XX002") ||
         said.starts_with("3D000") || Has(said, "is not a valid data directory");
}

template <typename Number>
bool ReadHexAfterColon(std::string_view field, Number& number) {
  const std::size_t colon = field.find(':');
  return colon != std::string_view::npos &&
         std::from_chars(field.data() + colon + 1, field.data() + field.size(), number, 16).ec ==
             std::errc();
}

}  // namespace

LoginResult JudgeLoginError(std::string_view message, bool connected) {
  const std::string_view line = message.substr(0, message.find('\n'));
  const std::string_view said = ServersPart(line);
  if (said.empty()) {
    const bool no_tls = Has(line, "SSL error") || Has(line, "does not support SSL");
    const LoginOutcome outcome = Has(line, "fe_sendauth") ? LoginOutcome::kDenied
                                 : !connected || no_tls   ? LoginOutcome::kUnreachable
                                                          : LoginOutcome::kBusy;
    constexpr std::string_view kPreamble = " failed: ";
    const std::size_t at = line.find(kPreamble);
    return {outcome,
            std::string(at == std::string_view::npos ? line : line.substr(at + kPreamble.size()))};
  }
  // The last check of a witness's login (extension/member/admission.cpp).
  if (said.starts_with("28000") && said.ends_with("is a witness")) {
    return {};
  }
  const LoginOutcome outcome = said.starts_with("28") || NamesDamage(said) ? LoginOutcome::kDenied
                               : said.starts_with("57P03") ? LoginOutcome::kUnreachable
                                                           : LoginOutcome::kBusy;
  return {outcome, std::string(said.substr(kSqlstateLength + 2))};
}

LoginResult CombineLogins(LoginResult as_client, LoginResult as_standby) {
  if (as_standby.outcome != LoginOutcome::kAccepted) {
    return as_standby;
  }
  if (as_client.outcome == LoginOutcome::kDenied) {
    return {LoginOutcome::kClientDenied, std::move(as_client.error)};
  }
  return {};
}

// "  0: 0100007F:1538 00000000:0000 0A 00000000:00000003 ..."
std::optional<ListenQueue> ParseListenQueue(std::string_view line) {
  std::array<std::string_view, 5> fields;
  for (std::string_view& field : fields) {
    line.remove_prefix(std::min(line.size(), line.find_first_not_of(' ')));
    field = line.substr(0, line.find(' '));
    line.remove_prefix(field.size());
  }
  ListenQueue queue;
  const bool listens = fields[3] == "0A" && ReadHexAfterColon(fields[1], queue.port) &&
                       ReadHexAfterColon(fields[4], queue.waiting);
  return listens ? std::optional(queue) : std::nullopt;
}

}  // namespace pgquorum::consensus
