// pg_hba.conf and pg_ident.conf, through PostgreSQL's own lexer and parser.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "cluster/policy/hba_rules.h"

namespace pgquorum::consensus {

std::string HbaFile();
std::string IdentFile();

// The rules of `path`, read as if it were the file `name`, with what it includes. A line that the
// lexer refuses has its error as its last field.
Result<std::vector<hba::Rule>> ReadAuthRules(const std::string& path, const std::string& name);

struct HbaFault {
  std::size_t line = 0;  // 0: the file as a whole
  std::string included_file;
  std::string message;
};

// The first reason why this server would not load `path` as its pg_hba.conf. The parser looks up
// the names of RADIUS servers, so this may block: not for the consensus worker itself.
std::optional<HbaFault> FindHbaFault(const std::string& path);

// Empty unless pg_hba.conf, whose content is `text`, would keep this server from starting. It does
// not block, for it passes over RADIUS lines; and parses only after a change or a reload.
std::string HbaObstacle(const std::string& text);

}  // namespace pgquorum::consensus
