// The syntax of PostgreSQL's configuration files. A line that is not understood is skipped: the
// server judges the syntax, in its own words.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace pgquorum::cli {

struct ConfigLine {
  std::string name;        // in lower case
  std::string spelling;    // of the name, as written
  std::string value;       // without quotes and escapes
  std::size_t number = 0;  // from 1
  bool in_block = false;   // in pgquorum's block (config_text.h)

  bool is_include() const {
    return name == "include" || name == "include_if_exists" || name == "include_dir";
  }
};

// The assignments and include directives of a postgresql.conf.
std::vector<ConfigLine> ParseConfig(std::string_view text);
// The include directives of a pg_hba.conf or pg_ident.conf, which PostgreSQL has from 16 on.
std::vector<ConfigLine> ParseHbaIncludes(std::string_view text);

// Both keep the numbers of all lines, and change nothing if there is no such line.
std::string ReplaceLine(std::string_view text, std::size_t number, std::string_view line);
std::string CommentOutLine(std::string_view text, std::size_t number);

std::string Lower(std::string_view text);
bool IsParameterName(std::string_view name);

// What is wrong with the shape of a pg_hba.conf line; empty if nothing is. Options are not checked.
std::string HbaLineError(std::string_view line);

// listen_addresses that cover `host`, the loopback interface and all addresses of `list`.
std::string AddListenAddress(std::string_view list, const std::string& host);
// Only the wildcards of listen_addresses: they mean the same on every machine.
std::string WildcardAddresses(std::string_view list);
// Whether no other machine reaches any address of that list.
bool HasOnlyLoopback(std::string_view list);

}  // namespace pgquorum::cli

#include "base/pure.h"
