#include "cluster/policy/hba_rules.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>

#include "base/managed_block.h"
#include "cluster/identity/member_rules.h"

#include "base/pure.h"

namespace pgquorum::hba {
namespace {

constexpr std::string_view kKeywords[] = {"all",     "replication", "samegroup", "samehost",
                                          "samenet", "samerole",    "sameuser"};
constexpr std::string_view kSecretOptions[] = {"ldapbindpasswd=", "radiussecrets="};

std::string SpellToken(const Token& token) {
  const bool special = token.text.empty() || token.text[0] == '+' || token.text[0] == '@' ||
                       std::ranges::count(kKeywords, token.text) != 0 ||
                       token.text.find_first_of(" \t,#") != std::string::npos;
  return token.quoted && special ? '"' + token.text + '"' : token.text;
}

std::string SpellRule(const Rule& rule, bool with_secrets) {
  std::string text;
  bool in_secret = false;
  for (const Field& field : rule.fields) {
    const char* separator = text.empty() ? "" : " ";
    for (const Token& token : field) {
      const auto* secret = std::ranges::find_if(
          kSecretOptions, [&](std::string_view option) { return token.text.starts_with(option); });
      // Without quotes, a comma or a space in a secret begins another token.
      const bool continues = in_secret && token.text.find('=') == std::string::npos;
      in_secret = !with_secrets && (continues || secret != std::end(kSecretOptions));
      if (!continues) {
        text += separator + (in_secret ? std::string(*secret) + "********" : SpellToken(token));
      }
      separator = ",";
    }
  }
  return text;
}

std::string_view WordAt(const Rule& rule, std::size_t field) {
  return field < rule.fields.size() && !rule.fields[field].empty()
             ? std::string_view(rule.fields[field][0].text)
             : std::string_view();
}

enum class Match : uint8_t { kNo, kMaybe, kYes };

Match MatchIf(bool condition) {
  return condition ? Match::kYes : Match::kNo;
}

Match MatchType(std::string_view type, const Session& session) {
  if ((type == "local") != session.address.empty()) {
    return Match::kNo;
  }
  if (type == "hostssl" || type == "hostnossl") {
    return MatchIf((type == "hostssl") == session.tls);
  }
  return type == "local" || type == "host" ? Match::kYes : Match::kMaybe;
}

Match MatchDatabase(const Token& token, const Session& session) {
  const std::string_view keyword = token.quoted ? std::string_view() : token.text;
  if (keyword == "all" || keyword == "replication") {
    return MatchIf(keyword == "all");
  }
  if (keyword == "sameuser") {
    return MatchIf(session.database == session.user);
  }
  return keyword == "samerole" || keyword == "samegroup" || token.text.starts_with('/')
             ? Match::kMaybe
             : MatchIf(token.text == session.database);
}

Match MatchUser(const Token& token, const Session& session) {
  return (!token.quoted && token.text.starts_with('+')) || token.text.starts_with('/')
             ? Match::kMaybe
             : MatchIf((!token.quoted && token.text == "all") || token.text == session.user);
}

Match MatchAny(const Field& field, Match (*match)(const Token&, const Session&),
               const Session& session) {
  Match best = Match::kNo;
  for (const Token& token : field) {
    best = std::max(best, match(token, session));
  }
  return best;
}

// 4 or 16 bytes; empty for anything else.
std::string AddressBytes(std::string_view text) {
  const std::string terminated(text);
  std::array<char, sizeof(in6_addr)> bytes = {};
  if (inet_pton(AF_INET, terminated.c_str(), bytes.data()) == 1) {
    return {bytes.data(), sizeof(in_addr)};
  }
  return inet_pton(AF_INET6, terminated.c_str(), bytes.data()) == 1
             ? std::string(bytes.data(), bytes.size())
             : "";
}

// Empty unless `digits` is a prefix length for an address of that size.
std::string PrefixMask(std::string_view digits, std::size_t size) {
  std::size_t bits = 0;
  const char* last = digits.data() + digits.size();
  const auto [end, error] = std::from_chars(digits.data(), last, bits);
  if (error != std::errc() || end != last || bits > 8 * size) {
    return "";
  }
  std::string mask(bits / 8, '\xff');
  mask += static_cast<char>(0xff00U >> (bits % 8));
  mask.resize(size);
  return mask;
}

Match MatchAddress(const Rule& rule, const Session& session) {
  const std::string_view word = WordAt(rule, 3);
  const std::size_t slash = word.find('/');
  const std::string network = AddressBytes(word.substr(0, slash));
  const std::string mask = slash == std::string_view::npos
                               ? AddressBytes(WordAt(rule, 4))
                               : PrefixMask(word.substr(slash + 1), network.size());
  const std::string client = AddressBytes(session.address);
  if (network.empty() || mask.size() != network.size() || client.empty()) {
    return word == "all" && !rule.fields[3][0].quoted ? Match::kYes : Match::kMaybe;
  }
  bool inside = client.size() == network.size();
  for (std::size_t i = 0; inside && i < client.size(); ++i) {
    inside = ((client[i] ^ network[i]) & mask[i]) == 0;
  }
  return MatchIf(inside);
}

bool HasMethod(const Rule& rule, std::string_view method) {
  if (WordAt(rule, 0) == "local") {
    return WordAt(rule, 3) == method;
  }
  return WordAt(rule, 4) == method || WordAt(rule, 5) == method;  // after a netmask
}

bool LacksMap(const Rule& rule, const std::vector<Rule>& ident) {
  constexpr std::string_view kOption = "map=";
  for (std::size_t field = 4; field < rule.fields.size(); ++field) {
    if (const std::string_view word = WordAt(rule, field); word.starts_with(kOption)) {
      return std::ranges::none_of(ident, [&](const Rule& entry) {
        return WordAt(entry, 0) == word.substr(kOption.size());
      });
    }
  }
  return false;
}

// What the rule does to a session that it matches; null if it may admit it.
const char* Refusal(const Rule& rule, const std::vector<Rule>& ident, const Session& session) {
  if (HasMethod(rule, "reject")) {
    return " rejects";
  }
  if (!session.has_password &&
      (HasMethod(rule, "scram-sha-256") || HasMethod(rule, "md5") || HasMethod(rule, "password"))) {
    return " wants a password, which its role lacks, of";
  }
  return LacksMap(rule, ident) ? " names a map that pg_ident.conf lacks for" : nullptr;
}

}  // namespace

std::string Spell(const Rule& rule) {
  return SpellRule(rule, /*with_secrets=*/true);
}

std::string SpellWithoutSecrets(const Rule& rule) {
  return SpellRule(rule, /*with_secrets=*/false);
}

std::string ManagedFile::Place(std::size_t line, const std::string& included_file) const {
  if (!included_file.empty()) {
    return "line " + std::to_string(line) + " of " + included_file;
  }
  const std::size_t given = line >= 1 && line <= given_lines.size() ? given_lines[line - 1] : 0;
  return given == 0 ? "a line of pgquorum" : "line " + std::to_string(given);
}

Result<ManagedFile> WithManagedLines(std::string_view given,
                                     const std::vector<std::string>& managed) {
  ManagedFile file{std::string(kBlockBegin) + "\n", std::vector<std::size_t>(managed.size() + 2)};
  for (const std::string& line : managed) {
    file.text += line + "\n";
  }
  file.text += std::string(kBlockEnd) + "\n";
  bool inside = false;
  std::size_t number = 0;
  for (const std::string_view line : managed_block::Lines(given)) {
    ++number;
    const std::string_view words = managed_block::TrimEnd(line);
    if (managed_block::IsBegin(line) || (inside && managed_block::IsEnd(line))) {
      inside = managed_block::IsBegin(line);
    } else if (!inside) {
      file.text += line;
      file.given_lines.push_back(number);
    } else if (!words.empty() && words[0] != '#' && std::ranges::count(managed, words) == 0) {
      return Status::Error("22023", "line " + std::to_string(number) +
                                        " is inside the block of pgquorum, and would be dropped")
          .WithHint("Move it below \"" + std::string(kBlockEnd) + "\", or leave the block out.");
    }
  }
  if (!file.text.ends_with('\n')) {
    file.text += '\n';  // or a rule that is appended later would continue the last
  }
  return file;
}

Status CheckMembersAdmitted(const ManagedFile& file, const std::vector<Rule>& rules,
                            const std::vector<std::string>& managed,
                            const std::vector<Rule>& ident) {
  // The check reads the old file where the new one would read itself, and bring the server down.
  const std::string map = std::string("map=") + identity::kMemberMap;
  auto spare =
      std::ranges::count_if(managed, [&](const auto& line) { return line.ends_with(map); });
  for (const Rule& rule : rules) {
    for (const Field& field : rule.fields) {
      spare -= std::ranges::count(field, map, &Token::text);
    }
    if (spare < 0) {
      return Status::Error("55000", file.Place(rule.line, rule.included_file) +
                                        " repeats pgquorum's lines, or includes pg_hba.conf itself")
          .WithHint("Give all your rules in the file, and leave those of pgquorum to it.");
    }
    const auto is_member = [](const Token& user) { return user.text == identity::kMemberRole; };
    if (rule.fields.size() > 2 && std::ranges::any_of(rule.fields[2], is_member) &&
        std::ranges::count(managed, Spell(rule)) == 0) {
      return Status::Error("55000", file.Place(rule.line, rule.included_file) + " is for role " +
                                        identity::kMemberRole + ", as which the members log in")
          .WithHint(
              "Leave the role out: pgquorum's own lines admit it, with a node's certificate.");
    }
  }
  const auto maps_members = [](const Rule& rule) {
    return WordAt(rule, 0) == identity::kMemberMap && WordAt(rule, 2) == identity::kMemberRole;
  };
  return std::ranges::any_of(ident, maps_members)
             ? Status::Ok()
             : Status::Error("55000",
                             "pg_ident.conf lacks the map \"pgquorum\", so no member "
                             "could log in")
                   .WithHint("Copy the block of pgquorum from another node's pg_ident.conf.");
}

Status CheckSessionAdmitted(const ManagedFile& file, const std::vector<Rule>& rules,
                            const std::vector<Rule>& ident, const Session& session) {
  std::string verdict = "no line admits";
  for (const Rule& rule : rules) {
    if (rule.fields.size() < 4) {
      continue;
    }
    const Match match = std::min(
        {MatchType(WordAt(rule, 0), session), MatchAny(rule.fields[1], MatchDatabase, session),
         MatchAny(rule.fields[2], MatchUser, session),
         session.address.empty() ? Match::kYes : MatchAddress(rule, session)});
    const char* refusal = Refusal(rule, ident, session);
    if (match != Match::kNo && refusal == nullptr) {
      return Status::Ok();
    }
    if (match == Match::kYes) {
      verdict = file.Place(rule.line, rule.included_file) + refusal;
      break;
    }
  }
  return Status::Error("55000", verdict + " this session: role \"" + session.user +
                                    "\", database \"" + session.database + "\", from " +
                                    (session.address.empty() ? "the Unix socket" : session.address))
      .WithHint("Admit it, or connect in a way that the new file admits, so that you can undo it.");
}

}  // namespace pgquorum::hba
