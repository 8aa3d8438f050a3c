#include "cluster/policy/listen_policy.h"

#include <algorithm>
#include <vector>

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

std::vector<std::string_view> Split(std::string_view text, std::string_view separators) {
  std::vector<std::string_view> parts;
  while (!text.empty()) {
    const std::size_t length = std::min(text.find_first_of(separators), text.size());
    if (length > 0) {
      parts.push_back(text.substr(0, length));
    }
    text.remove_prefix(std::min(length + 1, text.size()));
  }
  return parts;
}

bool IsIpv4(std::string_view host) {
  return host.find_first_not_of("0123456789.") == std::string_view::npos;
}

bool IsLoopback(std::string_view host) {
  return host == "localhost" || host == "::1" || (IsIpv4(host) && host.starts_with("127."));
}

bool MayCover(std::string_view listen, std::string_view host) {
  if (listen == host || listen == "*" || listen == "0.0.0.0" || listen == "::") {
    return true;
  }
  if (IsIpv4(listen) && IsIpv4(host)) {
    return false;
  }
  return !IsLoopback(listen) || IsLoopback(host);
}

}  // namespace

std::string WhyNotListening(std::string_view host, uint16_t port, std::string_view listen_addresses,
                            int port_in_force) {
  if (port_in_force != port) {
    return "it listens on port " + std::to_string(port_in_force) + ", but is a member with port " +
           std::to_string(port);
  }
  const std::vector<std::string_view> list = Split(listen_addresses, ", \t\"");
  if (std::none_of(list.begin(), list.end(),
                   [host](std::string_view listen) { return MayCover(listen, host); })) {
    return "listen_addresses does not include its address as a member, " + std::string(host);
  }
  return "";
}

bool MayAdmitStandbys(std::string_view hba) {
  bool tcp = false;  // of the record, which a backslash continues on the next line
  bool continued = false;
  for (const std::string_view line : Split(hba, "\r\n")) {
    const std::vector<std::string_view> words = Split(line.substr(0, line.find('#')), ", \t\\");
    if (!continued && !words.empty()) {
      tcp = words.front().starts_with("host");
    }
    continued = line.ends_with('\\');
    for (const std::string_view word : words) {
      // Other files are not read.
      if (word.starts_with("include") ||
          (tcp && (word == "replication" || word.starts_with('@')))) {
        return true;
      }
    }
  }
  return false;
}

}  // namespace pgquorum::consensus
