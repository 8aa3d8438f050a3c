#include "pgcommon/remote/conninfo.h"

#include <libpq-fe.h>

#include <algorithm>
#include <cstring>
#include <utility>

extern "C" {
#include "lib/stringinfo.h"
#include "nodes/makefuncs.h"
#include "nodes/value.h"
}

namespace pgquorum::remote {

namespace {

constexpr long kDefaultTimeoutS = 15;
constexpr long kLeastTimeoutS = 2;  // as in libpq
constexpr long kMostTimeoutS = 86'400;

DefElem* MakeOption(const char* keyword, const char* value) {
  return makeDefElem(pstrdup(keyword), reinterpret_cast<Node*>(makeString(pstrdup(value))), -1);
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
  PQconninfoOption* parsed = PQconninfoParse(conninfo, nullptr);
  List* options = NIL;
  for (PQconninfoOption* one = parsed; one != nullptr && one->keyword != nullptr; ++one) {
    if (one->val != nullptr) {
      options = lappend(options, MakeOption(one->keyword, one->val));
    }
  }
  PQconninfoFree(parsed);
  return options;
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
    appendStringInfo(&text, "%s%s='", i == 0 ? "" : " ", option->defname);
    for (const char* c = strVal(option->arg); *c != '\0'; ++c) {
      appendStringInfo(&text, *c == '\'' || *c == '\\' ? "\\%c" : "%c", *c);
    }
    appendStringInfoChar(&text, '\'');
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

}  // namespace pgquorum::remote
