// Where notifications go. A rule names targets ("email:oncall@example.com"); a channel holds the
// address and the credentials of the service that reaches them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::alerts {

inline constexpr std::size_t kMaxTargets = 8;
inline constexpr std::size_t kMaxTargetBytes = 128;
inline constexpr std::size_t kMaxTargetListBytes = 256;  // of one rule's targets together
inline constexpr std::size_t kMaxChannels = 32;

enum class Service : uint8_t { kEmail, kSlack, kPagerDuty, kWebhook };

// What stands before and after the colon of a target or of a channel's name.
std::optional<Service> ServiceOf(std::string_view target);
std::string_view AddressOf(std::string_view target);

// Returns the target with its service in lower case.
Result<std::string> ParseTarget(std::string_view text);
// From PostgreSQL's output of a text[]. Repeated targets count once.
Result<std::vector<std::string>> ParseTargets(std::string_view array);

struct Channel {
  std::string name;  // a target, or "email" or "slack" for all targets of that service
  std::string url;   // as secret as `secret`: a webhook's path is its password
  std::string secret = {};
  std::string username = {};
  std::string mail_from = {};
  bool starttls = false;  // required on an smtp:// connection
  std::string ca_file = {};
  std::string proxy = {};

  bool operator==(const Channel&) const = default;
  // Scheme, host and port of the URL.
  std::string Endpoint() const;
};

// Returns the channel with its name normalized. No error quotes the URL or the secret.
Result<Channel> CheckChannel(Channel channel, std::optional<bool> starttls);
std::string NormalizedChannelName(std::string_view name);

std::string Encode(const Channel& channel);
std::optional<Channel> DecodeChannel(std::string name, std::string_view bytes);

}  // namespace pgquorum::alerts

#include "base/pure.h"
