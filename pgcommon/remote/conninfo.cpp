#include "pgcommon/remote/conninfo.h"

#include <netdb.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

extern "C" {
#include "lib/stringinfo.h"
#include "nodes/makefuncs.h"
#include "nodes/value.h"
}

#include "base/quoting.h"

namespace pgquorum::remote {

namespace {

constexpr long kDefaultTimeoutS = 15;
constexpr long kLeastTimeoutS = 2;  // as in libpq
constexpr long kMostTimeoutS = 86'400;

DefElem* MakeOption(const char* keyword, const char* value) {
  return makeDefElem(pstrdup(keyword), reinterpret_cast<Node*>(makeString(pstrdup(value))), -1);
}

List* TakeOptions(PQconninfoOption* parsed) {
  List* options = NIL;
  for (PQconninfoOption* one = parsed; one != nullptr && one->keyword != nullptr; ++one) {
    if (one->val != nullptr) {
      options = lappend(options, MakeOption(one->keyword, one->val));
    }
  }
  PQconninfoFree(parsed);
  return options;
}

// Empty items count.
List* SplitAtCommas(const char* text) {
  List* items = NIL;
  char* rest = text == nullptr || *text == '\0' ? nullptr : pstrdup(text);
  while (char* item = strsep(&rest, ",")) {
    items = lappend(items, item);
  }
  return items;
}

}  // namespace

bool IsValidConninfo(const char* conninfo) {
  PQconninfoOption* parsed = PQconninfoParse(conninfo, nullptr);
  const bool valid = parsed != nullptr;
  PQconninfoFree(parsed);
  return valid;
}

List* ParseConninfo(const char* conninfo) {
  return TakeOptions(PQconninfoParse(conninfo, nullptr));
}

const char* ConninfoValue(List* options, const char* keyword) {
  for (int i = 0; i < list_length(options); ++i) {
    DefElem* option = list_nth_node(DefElem, options, i);
    if (strcmp(option->defname, keyword) == 0) {
      return strVal(option->arg);
    }
  }
  return nullptr;
}

char* FormatConninfo(List* options) {
  StringInfoData text;
  initStringInfo(&text);
  for (int i = 0; i < list_length(options); ++i) {
    DefElem* option = list_nth_node(DefElem, options, i);
    appendStringInfo(&text, "%s%s=", i == 0 ? "" : " ", option->defname);
    const char* value = strVal(option->arg);
    // With this room, nothing raises while the quoted string lives.
    enlargeStringInfo(&text, 2 * static_cast<int>(strlen(value)) + 2);
    appendStringInfoString(&text, QuoteConninfo(value).c_str());
  }
  return text.data;
}

char* ConninfoOption(const char* keyword, const char* value) {
  return FormatConninfo(list_make1(MakeOption(keyword, value)));
}

HostList HostsOf(const char* conninfo) {
  List* options = ParseConninfo(conninfo);
  const char* timeout = ConninfoValue(options, "connect_timeout");
  const long seconds = timeout == nullptr ? 0 : strtol(timeout, nullptr, 10);
  HostList hosts = {list_make1(pstrdup(conninfo)),
                    1'000 * (seconds > 0 ? std::clamp(seconds, kLeastTimeoutS, kMostTimeoutS)
                                         : kDefaultTimeoutS)};
  List* names = SplitAtCommas(ConninfoValue(options, "host"));
  List* addresses = SplitAtCommas(ConninfoValue(options, "hostaddr"));
  List* ports = SplitAtCommas(ConninfoValue(options, "port"));
  const int count = std::max(list_length(names), list_length(addresses));
  auto fits = [count](List* items) { return items == NIL || list_length(items) == count; };
  if (count < 2 || !fits(names) || !fits(addresses) || (list_length(ports) > 1 && !fits(ports))) {
    return hosts;
  }
  hosts.conninfos = NIL;
  for (int i = 0; i < count; ++i) {
    List* own = list_copy(options);  // the last value of a keyword counts
    for (auto [keyword, items] :
         {std::pair{"host", names}, std::pair{"hostaddr", addresses}, std::pair{"port", ports}}) {
      if (list_length(items) == count) {
        own = lappend(own, MakeOption(keyword, static_cast<const char*>(list_nth(items, i))));
      }
    }
    hosts.conninfos = lappend(hosts.conninfos, FormatConninfo(own));
  }
  return hosts;
}

List* OtherAddressesOf(PGconn* connection) {
  List* options = TakeOptions(PQconninfo(connection));
  const char* given = ConninfoValue(options, "hostaddr");
  const char* tried = PQhostaddr(connection);  // empty for a Unix socket
  addrinfo wanted = {};
  wanted.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if ((given != nullptr && *given != '\0') || *tried == '\0' ||
      getaddrinfo(PQhost(connection), nullptr, &wanted, &found) != 0) {
    return NIL;
  }
  List* conninfos = NIL;
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    std::array<char, NI_MAXHOST> address = {};
    if (getnameinfo(one->ai_addr, one->ai_addrlen, address.data(), address.size(), nullptr, 0,
                    NI_NUMERICHOST) == 0 &&
        strcmp(address.data(), tried) != 0) {
      List* own =
          list_make3(MakeOption("host", PQhost(connection)), MakeOption("hostaddr", address.data()),
                     MakeOption("port", PQport(connection)));
      conninfos = lappend(conninfos, FormatConninfo(list_concat_copy(options, own)));
    }
  }
  freeaddrinfo(found);
  return conninfos;
}

}  // namespace pgquorum::remote
