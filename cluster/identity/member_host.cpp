#include "cluster/identity/member_host.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::identity {
namespace {

constexpr std::string_view kMemberDomain = ".member.pgquorum";
constexpr char kCaseBit = 0x20;

bool IsAsciiLetter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

// libpq's test for what it does not send as a server name.
bool IsNumericHost(std::string_view host) {
  return host.find_first_not_of("0123456789.") == std::string_view::npos ||
         host.find(':') != std::string_view::npos;
}

// Begins in lower case, as no person's spelling does, unless that would leave no capital.
std::string InAlternatingCase(std::string_view name) {
  std::string spelled(name);
  bool capital = std::count_if(name.begin(), name.end(), IsAsciiLetter) == 1;
  for (char& c : spelled) {
    if (IsAsciiLetter(c)) {
      c = static_cast<char>(capital ? c & ~kCaseBit : c | kCaseBit);
      capital = !capital;
    }
  }
  return spelled;
}

}  // namespace

MemberHost HostForMember(std::string_view member, std::string_view listen_host) {
  if (IsNumericHost(listen_host)) {
    return {std::string(member).append(kMemberDomain), std::string(listen_host)};
  }
  return {InAlternatingCase(listen_host), ""};
}

bool IsMemberServerName(std::string_view server_name) {
  return server_name.ends_with(kMemberDomain) ||
         (!IsNumericHost(server_name) && server_name == InAlternatingCase(server_name));
}

}  // namespace pgquorum::identity
