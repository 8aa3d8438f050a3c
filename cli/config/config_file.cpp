#include "cli/config/config_file.h"

#include <algorithm>
#include <initializer_list>
#include <optional>
#include <utility>

#include "cli/config/config_text.h"

namespace pgquorum::cli {
namespace {

constexpr std::size_t kNone = std::string_view::npos;
constexpr char kBlanks[] = " \t\r";

std::string_view SkipBlanks(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(kBlanks), text.size()));
}

bool IsOneOf(std::string_view word, std::initializer_list<std::string_view> words) {
  return std::find(words.begin(), words.end(), word) != words.end();
}

bool IsNameCharacter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         c == '.' || static_cast<unsigned char>(c) >= 0x80;
}

// Consumes what follows a backslash. `text` is not empty.
char TakeEscape(std::string_view& text) {
  const std::size_t digits = std::min({text.find_first_not_of("01234567"), text.size(), size_t{3}});
  int code = 0;
  for (const char digit : text.substr(0, digits)) {
    code = code * 8 + (digit - '0');
  }
  if (digits == 0) {
    const std::size_t control = std::string_view("bfnrt").find(text[0]);
    code = static_cast<unsigned char>(control == kNone ? text[0] : "\b\f\n\r\t"[control]);
  }
  text.remove_prefix(std::max(digits, size_t{1}));
  return static_cast<char>(code);
}

std::optional<std::string> ParseValue(std::string_view text) {
  if (!text.starts_with('\'')) {
    const std::string_view word = text.substr(0, text.find_first_of(" \t\r#"));
    return word.empty() ? std::nullopt : std::optional<std::string>(word);
  }
  std::string value;
  for (text.remove_prefix(1); !text.empty();) {
    const char c = text[0];
    text.remove_prefix(1);
    if (c == '\'' && !text.starts_with('\'')) {
      return value;
    }
    value += (c == '\'' || c == '\\') && !text.empty() ? TakeEscape(text) : c;
  }
  return std::nullopt;
}

// Offset and length of a line without its newline.
std::optional<std::pair<std::size_t, std::size_t>> FindLine(std::string_view text,
                                                            std::size_t number) {
  for (std::size_t begin = 0, at = 1; begin < text.size(); ++at) {
    const std::size_t end = std::min(text.find('\n', begin), text.size());
    if (at == number) {
      return std::pair(begin, end - begin);
    }
    begin = end + 1;
  }
  return std::nullopt;
}

// A comma continues a field, and so do blanks after it.
std::vector<std::string> HbaFields(std::string_view line) {
  std::vector<std::string> fields;
  bool quoted = false;
  bool in_field = false;
  for (const char c : line) {
    if (!quoted && c == '#') {
      break;
    }
    if (!quoted && std::string_view(kBlanks).find(c) != kNone) {
      in_field = in_field && fields.back().ends_with(',');
      continue;
    }
    if (!std::exchange(in_field, true)) {
      fields.emplace_back();
    }
    if (c == '"') {
      quoted = !quoted;
    } else {
      fields.back() += c;
    }
  }
  return fields;
}

bool IsIpAddress(std::string_view text) {
  return text.find('/') == kNone &&
         (text.find(':') != kNone || text.find_first_not_of("0123456789.") == kNone);
}

std::vector<std::string> SplitAddresses(std::string_view list) {
  std::vector<std::string> addresses;
  constexpr char kSeparators[] = ", \t\"";
  for (std::size_t begin = list.find_first_not_of(kSeparators); begin != kNone;) {
    const std::size_t end = list.find_first_of(kSeparators, begin);
    addresses.emplace_back(list.substr(begin, end - begin));
    begin = list.find_first_not_of(kSeparators, end);
  }
  return addresses;
}

std::string JoinAddresses(const std::vector<std::string>& addresses) {
  std::string list;
  for (const std::string& address : addresses) {
    list += (list.empty() ? "" : ",") + address;
  }
  return list;
}

bool IsWildcard(const std::string& address) {
  return IsOneOf(address, {"*", "0.0.0.0", "::"});
}

bool IsLoopback(const std::string& address) {
  return IsOneOf(address, {"localhost", "::1"}) || address.starts_with("127.");
}

bool Covers(const std::string& address, const std::string& host) {
  return address == host || address == "*" ||
         address == (host.find(':') == kNone ? "0.0.0.0" : "::") ||
         (address == "localhost" && host == "127.0.0.1");
}

}  // namespace

std::vector<ConfigLine> ParseConfig(std::string_view text) {
  std::vector<ConfigLine> lines;
  bool in_block = false;
  for (std::size_t number = 1; !text.empty(); ++number) {
    const std::string_view whole = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(whole.size() + 1, text.size()));
    in_block = (in_block || HasBlock(whole)) && !whole.starts_with(kBlockEnd);
    const std::string_view line = SkipBlanks(whole);
    const std::string_view name(line.begin(),
                                std::find_if_not(line.begin(), line.end(), IsNameCharacter));
    std::string_view rest = SkipBlanks(line.substr(name.size()));
    rest = rest.starts_with('=') ? SkipBlanks(rest.substr(1)) : rest;
    if (std::optional<std::string> value = ParseValue(rest); value && !name.empty()) {
      lines.push_back({Lower(name), std::string(name), std::move(*value), number, in_block});
    }
  }
  return lines;
}

std::string ReplaceLine(std::string_view text, std::size_t number, std::string_view line) {
  std::string changed(text);
  const auto place = FindLine(text, number);
  return place ? changed.replace(place->first, place->second, line) : changed;
}

std::string CommentOutLine(std::string_view text, std::size_t number) {
  std::string changed(text);
  const auto place = FindLine(text, number);
  return place ? changed.insert(place->first, "# disabled by pgquorum: ") : changed;
}

std::string Lower(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  return lower;
}

bool IsParameterName(std::string_view name) {
  return !name.empty() && std::all_of(name.begin(), name.end(), IsNameCharacter);
}

std::vector<ConfigLine> ParseHbaIncludes(std::string_view text) {
  std::vector<ConfigLine> lines;
  for (std::size_t number = 1; !text.empty(); ++number) {
    const std::string_view whole = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(whole.size() + 1, text.size()));
    if (const std::vector<std::string> fields = HbaFields(whole); fields.size() == 2) {
      lines.push_back({fields[0], fields[0], fields[1], number});
    }
  }
  std::erase_if(lines, [](const ConfigLine& line) { return !line.is_include(); });
  return lines;
}

std::string HbaLineError(std::string_view line) {
  if (line.find('\n') != kNone || line.ends_with('\\')) {
    return "It must be a single line.";
  }
  const std::vector<std::string> fields = HbaFields(line);
  if (fields.empty()) {
    return "";
  }
  if (!IsOneOf(fields[0],
               {"local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"})) {
    return "\"" + fields[0] + "\" is not a connection type.";
  }
  std::size_t method = 3;
  if (fields[0] != "local") {
    method = fields.size() > 3 && IsIpAddress(fields[3]) ? 5 : 4;
  }
  if (fields.size() <= method) {
    return method == 5 ? "An IP address needs a mask, such as /32, before the method."
                       : "It ends before the authentication method.";
  }
  if (!IsOneOf(fields[method],
               {"trust", "reject", "scram-sha-256", "md5", "password", "gss", "ident", "peer",
                "ldap", "radius", "cert", "pam", "bsd", "oauth"})) {
    return "\"" + fields[method] + "\" is not an authentication method.";
  }
  return "";
}

std::string AddListenAddress(std::string_view list, const std::string& host) {
  std::vector<std::string> addresses = SplitAddresses(list);
  if (std::none_of(addresses.begin(), addresses.end(),
                   [&](const std::string& address) { return Covers(address, host); })) {
    addresses.push_back(host);
  }
  if (std::none_of(addresses.begin(), addresses.end(), [](const std::string& address) {
        return IsLoopback(address) || IsWildcard(address);
      })) {
    addresses.insert(addresses.begin(), "localhost");
  }
  return JoinAddresses(addresses);
}

bool HasOnlyLoopback(std::string_view list) {
  const std::vector<std::string> addresses = SplitAddresses(list);
  return std::all_of(addresses.begin(), addresses.end(), IsLoopback);
}

std::string WildcardAddresses(std::string_view list) {
  std::vector<std::string> addresses = SplitAddresses(list);
  std::erase_if(addresses, [](const std::string& address) { return !IsWildcard(address); });
  return JoinAddresses(addresses);
}

}  // namespace pgquorum::cli
