#include "cachefusion/service/hint.h"

#include "pgcommon/query_hint.h"

extern "C" {
#include "common/keywords.h"
#include "nodes/parsenodes.h"
#include "parser/scanner.h"
}

#include <algorithm>
#include <climits>

#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"

namespace pgquorum::pg {

const char* FindHint(const Query* query, const char* text) {
  if (text == nullptr || query->commandType != CMD_SELECT || strstr(text, "/*+") == nullptr) {
    return nullptr;
  }
  const int begin = std::max(query->stmt_location, 0);
  const int end = query->stmt_len > 0 ? begin + query->stmt_len : INT_MAX;
  core_yy_extra_type extra = {};
  core_yyscan_t scanner = scanner_init(text, &extra, &ScanKeywords, ScanKeywordTokens);
  extra.escape_string_warning = false;
  core_YYSTYPE value = {};
  const char* hint = nullptr;
  for (YYLTYPE token = 0; hint == nullptr && core_yylex(&value, &token, scanner) != 0;) {
    constexpr std::string_view kSelect = "select";
    if (token >= begin && token < end &&
        pg_strncasecmp(text + token, kSelect.data(), kSelect.size()) == 0 &&
        fusion::BeginsWithHint(text + token + kSelect.size())) {
      hint = text + token + kSelect.size();
    }
  }
  scanner_finish(scanner);
  return hint;
}

int HintedDop(const char* hint) {
  return hint == nullptr ? 0 : Boundary([&]() -> Result<int> {
    const Result<int> asked = fusion::ParseParallelHint(hint, guc::default_dop);
    return asked.ok() ? std::min(asked.value(), guc::max_dop) : 0;
  });
}

}  // namespace pgquorum::pg
