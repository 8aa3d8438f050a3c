#include "bgworkers/consensus/postgres/postgres_auth_files.h"

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/compat_hba.h"

extern "C" {
#include "utils/guc.h"
#include "utils/timestamp.h"
}

namespace pgquorum::consensus {
namespace {

// Calls `visit` for each line, until it returns false.
template <typename Visitor>
Status VisitAuthLines(const std::string& path, const std::string& name, Visitor visit) {
  compat::AuthFile file;
  Status opened = Guarded("could not read the rules",
                          [&] { compat::OpenAuthFile(path.c_str(), name.c_str(), file); });
  if (!opened.ok()) {
    AtEOXact_Files(/*isCommit=*/false);  // also closes the included files that were being read
    return opened;
  }
  for (int i = 0; i < list_length(file.lines); ++i) {
    if (!visit(*static_cast<TokenizedAuthLine*>(list_nth(file.lines, i)))) {
      break;
    }
  }
  compat::CloseAuthFile(file);
  return opened;
}

std::optional<HbaFault> FirstHbaFault(const std::string& path, bool may_block) {
  std::optional<HbaFault> fault;
  const Status read = VisitAuthLines(path, HbaFileName, [&](TokenizedAuthLine& line) {
    if (!may_block && strstr(line.raw_line, "radiusservers") != nullptr) {
      return true;
    }
    // As load_hba(): a line that is parsed is accepted, also with a complaint.
    const HbaLine* parsed = nullptr;
    const Status status = Guarded("could not parse it", [&] {
      parsed = line.err_msg == nullptr ? parse_hba_line(&line, DEBUG3) : nullptr;
    });
    if (parsed == nullptr) {
      const char* own_words = line.err_msg != nullptr ? line.err_msg : "it has an invalid option";
      fault = {static_cast<std::size_t>(line.line_num), compat::IncludedFileOf(line, HbaFileName),
               status.ok() ? own_words : status.message()};
    }
    return !fault;
  });
  return read.ok() ? fault : HbaFault{0, "", read.message()};
}

}  // namespace

std::string HbaFile() {
  return HbaFileName;
}

std::string IdentFile() {
  return IdentFileName;
}

Result<std::vector<hba::Rule>> ReadAuthRules(const std::string& path, const std::string& name) {
  std::vector<hba::Rule> rules;
  const Status read = VisitAuthLines(path, name, [&](const TokenizedAuthLine& line) {
    hba::Rule& rule = rules.emplace_back();
    rule.line = static_cast<std::size_t>(line.line_num);
    rule.included_file = compat::IncludedFileOf(line, name.c_str());
    for (int i = 0; i < list_length(line.fields); ++i) {
      const auto* tokens = static_cast<const List*>(list_nth(line.fields, i));
      hba::Field& field = rule.fields.emplace_back();
      for (int j = 0; j < list_length(tokens); ++j) {
        const auto* token = static_cast<const AuthToken*>(list_nth(tokens, j));
        field.push_back({token->string, token->quoted});
      }
    }
    if (line.err_msg != nullptr) {
      rule.fields.push_back({{std::string("# ") + line.err_msg, false}});
    }
    return true;
  });
  return read.ok() ? Result<std::vector<hba::Rule>>(std::move(rules)) : read;
}

std::optional<HbaFault> FindHbaFault(const std::string& path) {
  return FirstHbaFault(path, /*may_block=*/true);
}

std::string HbaObstacle(const std::string& text) {
  static std::string judged_text;
  static TimestampTz judged_reload = 0;
  static std::string obstacle;
  // A fault may be in an included file, and be mended there.
  if (obstacle.empty() && text == judged_text && PgReloadTime == judged_reload) {
    return "";
  }
  judged_text = text;
  judged_reload = PgReloadTime;
  const std::optional<HbaFault> fault = FirstHbaFault(HbaFileName, /*may_block=*/false);
  // Without the parser's words, which may quote a password.
  obstacle =
      fault ? "pg_hba.conf has an error, so it would not start again; see pg_hba_file_rules" : "";
  return obstacle;
}

}  // namespace pgquorum::consensus
