// The readers of configuration text against any bytes: no crash, a quoted value reads back as it
// was, and a line that is commented out sets nothing.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/quoting.h"
#include "cli/config/config_file.h"
#include "cli/config/config_text.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::cli;
  std::string text(bytes, bytes + size);
  for (char& c : text) {
    c = c >= 0 && c < 8 ? "a'\\\n =#,"[static_cast<unsigned char>(c)]
                        : c;  // what the syntax is made of
  }
  const std::vector<ConfigLine> lines = ParseConfig(text);
  if (!lines.empty()) {
    PGQUORUM_CHECK(ParseConfig(CommentOutLine(text, lines.back().number)).size() ==
                   lines.size() - 1);
  }
  ParseHbaIncludes(text);
  HbaLineError(text.substr(0, text.find('\n')));
  WildcardAddresses(AddListenAddress(text, "10.0.0.1"));
  PGQUORUM_CHECK(ParseConfig("name = " + pgquorum::QuoteSetting(text)).at(0).value == text);
  return 0;
}
