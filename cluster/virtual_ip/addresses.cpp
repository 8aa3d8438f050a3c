#include "cluster/virtual_ip/addresses.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <optional>
#include <sstream>

#include "base/text.h"

namespace pgquorum::virtual_ip {
namespace {

std::vector<std::string> Words(const std::string& text) {
  std::istringstream stream(text);
  std::vector<std::string> words;
  for (std::string word; stream >> word;) {
    words.push_back(word);
  }
  return words;
}

std::optional<Address> ParseUnicast(const std::string& word) {
  if (word.find('\0') != std::string::npos) {
    return std::nullopt;
  }
  if (in_addr v4 = {}; inet_pton(AF_INET, word.c_str(), &v4) == 1) {
    constexpr uint32_t kFirstMulticastNet = 224;
    const uint32_t net = ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT;
    if (net != 0 && net != IN_LOOPBACKNET && net < kFirstMulticastNet) {
      return Address{std::string(reinterpret_cast<const char*>(&v4), sizeof(v4))};
    }
  } else if (in6_addr v6 = {}; inet_pton(AF_INET6, word.c_str(), &v6) == 1) {
    // The unspecified, loopback and mapped addresses all begin with a zero byte.
    if (v6.s6_addr[0] != 0 && !IN6_IS_ADDR_MULTICAST(&v6) && !IN6_IS_ADDR_LINKLOCAL(&v6)) {
      return Address{std::string(reinterpret_cast<const char*>(&v6), sizeof(v6))};
    }
  }
  return std::nullopt;
}

Status InvalidList(std::string_view list, std::string detail) {
  return Status::Error("22023", "invalid value for parameter \"virtual_ip\": \"" +
                                    PrintableAscii(list) + "\"")
      .WithDetail(std::move(detail))
      .WithHint("Give addresses without a prefix length, such as '10.0.2.100, 2001:db8::100'.");
}

}  // namespace

std::string Address::Text() const {
  std::array<char, INET6_ADDRSTRLEN> text = {};
  inet_ntop(ipv6() ? AF_INET6 : AF_INET, bytes.data(), text.data(), text.size());
  return text.data();
}

Result<std::vector<Address>> ParseAddresses(std::string_view list) {
  std::vector<Address> addresses;
  std::istringstream items{std::string(list)};
  for (std::string item; std::getline(items, item, ',');) {
    const std::vector<std::string> words = Words(item);
    const std::optional<Address> address =
        words.size() == 1 ? ParseUnicast(words.front()) : std::nullopt;
    if (!address) {
      return InvalidList(list, "\"" + PrintableAscii(item) + "\" is not a unicast IP address.");
    }
    if (std::ranges::count(addresses, *address) != 0) {
      return InvalidList(list, address->Text() + " is named twice.");
    }
    if (addresses.size() == kMaxAddresses) {
      return InvalidList(list, "At most " + std::to_string(kMaxAddresses) + " are possible.");
    }
    addresses.push_back(*address);
  }
  return addresses;
}

bool ListensOn(std::string listen_addresses, const Address& address) {
  std::ranges::replace_if(
      listen_addresses, [](char c) { return c == ',' || c == '"'; }, ' ');
  return std::ranges::any_of(Words(listen_addresses), [&](const std::string& host) {
    return host == "*" || host == (address.ipv6() ? "::" : "0.0.0.0");
  });
}

Result<std::string> PermittedInterface(std::string_view permits, const std::string& account,
                                       const Address& address) {
  std::istringstream lines{std::string(permits)};
  int number = 0;
  int malformed = 0;
  for (std::string line; std::getline(lines, line);) {
    ++number;
    const std::vector<std::string> words = Words(line.substr(0, line.find('#')));
    const std::optional<Address> listed = words.size() == 3 ? ParseUnicast(words[1]) : std::nullopt;
    if (listed == address && words[0] == account) {
      return words[2];
    }
    if (!listed && !words.empty() && malformed == 0) {
      malformed = number;
    }
  }
  if (malformed != 0) {
    return Status::Error("F0000", "line " + std::to_string(malformed) + " of " + kPermitFile +
                                      " is not ACCOUNT ADDRESS INTERFACE");
  }
  return Status::Error(
      "42501", kPermitFile + (" has no line \"" + account) + " " + address.Text() + " INTERFACE\"");
}

}  // namespace pgquorum::virtual_ip
