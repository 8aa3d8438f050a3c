#include "monitoring/alerts/channel.h"

#include <algorithm>
#include <array>
#include <charconv>

#include "base/bytes.h"
#include "base/text.h"
#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr uint8_t kChannelFormat = 1;
constexpr std::size_t kMaxChannelBytes = 960;

bool IsMailAddress(std::string_view text) {
  const std::size_t at = text.find('@');
  return at != std::string_view::npos && IsWord(text.substr(0, at), "._%+-='") &&
         IsWord(text.substr(at + 1), ".-");
}

struct UrlParts {
  std::string scheme;
  std::string_view authority;
};

UrlParts SplitUrl(std::string_view url) {
  const std::size_t separator = url.find("://");
  if (separator == std::string_view::npos) {
    return {};
  }
  const std::string_view rest = url.substr(separator + 3);
  return {AsciiLower(url.substr(0, separator)), rest.substr(0, rest.find_first_of("/?#"))};
}

bool IsHostAndPort(std::string_view authority) {
  const std::size_t colon = authority.rfind(':');
  if (colon != std::string_view::npos && !authority.ends_with(']')) {
    uint16_t port = 0;
    const char* last = authority.data() + authority.size();
    if (std::from_chars(authority.data() + colon + 1, last, port).ptr != last || port == 0) {
      return false;
    }
    authority = authority.substr(0, colon);
  }
  if (authority.starts_with('[') && authority.ends_with(']')) {
    return IsWord(authority.substr(1, authority.size() - 2), ":.");
  }
  return IsWord(authority, "._-");
}

Status InvalidChannel(const std::string& message, std::string hint = "") {
  return Status::Error("22023", message).WithHint(std::move(hint));
}

Status CheckUrl(const std::string& argument, std::string_view url, const std::string& scheme) {
  const UrlParts parts = SplitUrl(url);
  if (parts.scheme != scheme && parts.scheme != scheme + "s") {
    return InvalidChannel(argument + " must begin with " + scheme + ":// or " + scheme + "s://");
  }
  if (parts.authority.find('@') != std::string_view::npos) {
    return InvalidChannel(argument + " must not contain a user name or password",
                          argument == "url" ? "Use the arguments username and secret." : "");
  }
  const bool plain = std::all_of(url.begin(), url.end(),
                                 [](char c) { return IsPrintable(c) && c != ' ' && c != '\\'; });
  if (!plain || !IsHostAndPort(parts.authority)) {
    return InvalidChannel(argument + " is malformed",
                          "Write " + scheme + "://host:port/path in ASCII, without spaces.");
  }
  return Status::Ok();
}

Status CheckMailOptions(const Channel& channel, std::optional<bool> starttls) {
  const bool implicit_tls = SplitUrl(channel.url).scheme == "smtps";
  if (!IsMailAddress(channel.mail_from)) {
    return InvalidChannel("an email channel needs a sender's address",
                          "Pass mail_from => 'pgquorum@example.com'.");
  }
  if (channel.username.empty() != channel.secret.empty()) {
    return InvalidChannel("an SMTP login needs both username and secret");
  }
  if (implicit_tls && starttls) {
    return InvalidChannel("starttls does not apply to smtps://, which always uses TLS");
  }
  if (!implicit_tls && !channel.starttls && !channel.secret.empty()) {
    return InvalidChannel("an SMTP login needs TLS", "Leave starttls on, or use smtps://.");
  }
  return Status::Ok();
}

Status CheckHttpOptions(const Channel& channel, Service service, std::optional<bool> starttls) {
  if (!channel.mail_from.empty() || starttls) {
    return InvalidChannel("mail_from and starttls apply only to email channels");
  }
  if (!channel.username.empty() && (service != Service::kWebhook || channel.secret.empty())) {
    return InvalidChannel("username applies only to email and webhook channels with a secret");
  }
  if (service == Service::kPagerDuty && channel.secret.empty()) {
    return InvalidChannel("a PagerDuty channel needs a secret",
                          "Pass the integration key of the service's Events API v2 integration.");
  }
  return Status::Ok();
}

Status CheckOptions(const Channel& channel, Service service, std::optional<bool> starttls) {
  for (const std::string* text : {&channel.secret, &channel.username, &channel.ca_file}) {
    if (!std::all_of(text->begin(), text->end(), IsPrintable)) {
      return InvalidChannel("secret, username and ca_file must be printable ASCII");
    }
  }
  if (!channel.ca_file.empty() && !channel.ca_file.starts_with('/')) {
    return InvalidChannel("ca_file must be an absolute path");
  }
  if (!channel.proxy.empty()) {
    if (Status valid = CheckUrl("proxy", channel.proxy, "http"); !valid.ok()) {
      return valid;
    }
  }
  if (Encode(channel).size() > kMaxChannelBytes) {
    return Status::Error("54000", "the channel's options are too long")
        .WithDetail("They may take about 900 bytes together.");
  }
  return service == Service::kEmail ? CheckMailOptions(channel, starttls)
                                    : CheckHttpOptions(channel, service, starttls);
}

}  // namespace

std::optional<Service> ServiceOf(std::string_view target) {
  constexpr std::array<std::string_view, 4> kNames = {"email", "slack", "pagerduty", "webhook"};
  const auto found = std::find(kNames.begin(), kNames.end(), target.substr(0, target.find(':')));
  return found == kNames.end() ? std::nullopt
                               : std::optional(static_cast<Service>(found - kNames.begin()));
}

std::string_view AddressOf(std::string_view target) {
  const std::size_t colon = target.find(':');
  return colon == std::string_view::npos ? std::string_view() : target.substr(colon + 1);
}

std::string NormalizedChannelName(std::string_view name) {
  const std::string_view service = name.substr(0, name.find(':'));
  return AsciiLower(service).append(name.substr(service.size()));
}

Result<std::string> ParseTarget(std::string_view text) {
  const std::string target = NormalizedChannelName(text);
  const std::optional<Service> service = ServiceOf(target);
  std::string_view address = AddressOf(target);
  if (service == Service::kSlack && (address.starts_with('#') || address.starts_with('@'))) {
    address.remove_prefix(1);
  }
  if (service && target.size() <= kMaxTargetBytes &&
      (service == Service::kEmail ? IsMailAddress(address) : IsWord(address, "._-"))) {
    return target;
  }
  // What follows the colon may be a URL with a password in it.
  const std::string shown = text.find('/') == std::string_view::npos
                                ? " \"" + Printable(text, kMaxTargetBytes) + "\""
                                : "";
  return Status::Error("22023", "invalid notification target" + shown)
      .WithHint(
          "Use email:ADDRESS, slack:#CHANNEL, pagerduty:NAME or webhook:NAME, of at most 128 "
          "bytes. "
          "URLs belong in system.set_alert_channel().");
}

Result<std::vector<std::string>> ParseTargets(std::string_view array) {
  if (!array.starts_with('{') || !array.ends_with('}')) {
    return Status::Error("22023", "notify must be a plain array of targets");
  }
  // A valid target has no character that PostgreSQL would quote.
  std::vector<std::string> targets;
  std::size_t bytes = 0;
  for (std::string_view rest = array.substr(1, array.size() - 2); !rest.empty();) {
    const std::size_t length = std::min(rest.find(','), rest.size());
    Result<std::string> target = ParseTarget(rest.substr(0, length));
    if (!target.ok()) {
      return target.status();
    }
    rest.remove_prefix(std::min(length + 1, rest.size()));
    if (std::find(targets.begin(), targets.end(), target.value()) == targets.end()) {
      bytes += length;
      targets.push_back(std::move(target).value());
    }
    if (targets.size() > kMaxTargets || bytes > kMaxTargetListBytes) {
      return Status::Error("54000", "too many notification targets")
          .WithDetail("An alert has at most " + std::to_string(kMaxTargets) + " targets of " +
                      std::to_string(kMaxTargetListBytes) + " bytes together.");
    }
  }
  return targets;
}

std::string Channel::Endpoint() const {
  const UrlParts parts = SplitUrl(url);
  return parts.scheme + "://" + std::string(parts.authority);
}

Result<Channel> CheckChannel(Channel channel, std::optional<bool> starttls) {
  channel.name = NormalizedChannelName(channel.name);
  if (channel.name != "email" && channel.name != "slack" && !ParseTarget(channel.name).ok()) {
    return InvalidChannel("invalid channel name",
                          "Use email or slack for all targets of that service, or one target, "
                          "such as pagerduty:db_team or webhook:ops.");
  }
  const Service service = ServiceOf(channel.name).value_or(Service::kWebhook);
  channel.starttls = SplitUrl(channel.url).scheme == "smtp" && starttls.value_or(true);
  Status valid = CheckUrl("url", channel.url, service == Service::kEmail ? "smtp" : "http");
  if (valid.ok()) {
    valid = CheckOptions(channel, service, starttls);
  }
  if (!valid.ok()) {
    return valid;
  }
  return channel;
}

std::string Encode(const Channel& channel) {
  ByteWriter out;
  out.U8(kChannelFormat);
  for (const std::string* text : {&channel.url, &channel.secret, &channel.username,
                                  &channel.mail_from, &channel.ca_file, &channel.proxy}) {
    out.Bytes(*text);
  }
  out.Bool(channel.starttls);
  return std::move(out).Take();
}

std::optional<Channel> DecodeChannel(std::string name, std::string_view bytes) {
  ByteReader in(bytes);
  Channel channel{std::move(name), ""};
  const bool known = in.U8() == kChannelFormat && ServiceOf(channel.name);
  for (std::string* text : {&channel.url, &channel.secret, &channel.username, &channel.mail_from,
                            &channel.ca_file, &channel.proxy}) {
    *text = in.Bytes(kMaxChannelBytes);
  }
  channel.starttls = in.Bool();
  return known && in.ok() ? std::optional(std::move(channel)) : std::nullopt;
}

}  // namespace pgquorum::alerts
