// What pgquorum itself judges of a pg_hba.conf (docs/operate/configuration-drift.md). The syntax is
// PostgreSQL's to judge, and the tokens are those of its lexer.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::hba {

inline constexpr std::size_t kMaxFileBytes = std::size_t{1} << 20;
// Random bytes before a file that is distributed, so that its digest tells nothing of its secrets.
inline constexpr std::size_t kSaltBytes = 32;

struct Token {
  std::string text;
  bool quoted = false;
};
using Field = std::vector<Token>;

// A line of pg_hba.conf or pg_ident.conf, or of a file that they include. It may be invalid.
struct Rule {
  std::vector<Field> fields;
  std::size_t line = 0;       // from 1
  std::string included_file;  // empty: the main file
};

// The same text for rules that differ only in spacing, comments and needless quotes.
std::string Spell(const Rule& rule);
// The same, with asterisks for passwords and shared secrets.
std::string SpellWithoutSecrets(const Rule& rule);

// An administrator's file with pgquorum's block at its top.
struct ManagedFile {
  std::string text;
  std::vector<std::size_t> given_lines;  // for each line, its number as given; 0: pgquorum's

  // "line 3", as the administrator counts.
  std::string Place(std::size_t line, const std::string& included_file) const;
};

// A block that `given` has is replaced. 22023 if that would drop a line that is not pgquorum's.
Result<ManagedFile> WithManagedLines(std::string_view given,
                                     const std::vector<std::string>& managed);

// 55000 unless members get in by the managed lines, and no other line is meant for them. `rules`
// are those of `file`.
Status CheckMembersAdmitted(const ManagedFile& file, const std::vector<Rule>& rules,
                            const std::vector<std::string>& managed,
                            const std::vector<Rule>& ident);

struct Session {
  std::string user;
  std::string database;
  std::string address;  // numeric; empty: a Unix socket
  bool tls = false;
  bool has_password = true;  // the role has one that is valid
};

// 55000 if it is certain that no rule lets the session log in again. A rule that depends on a role
// membership, a host name or a regular expression may match. One that needs a password or a map of
// `ident` which does not exist rejects.
Status CheckSessionAdmitted(const ManagedFile& file, const std::vector<Rule>& rules,
                            const std::vector<Rule>& ident, const Session& session);

}  // namespace pgquorum::hba

#include "base/pure.h"
