// The script reader and the table's text against any bytes: a statement reads back as itself, and
// nothing that a terminal would obey gets through.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cli/text/display.h"
#include "cli/text/script.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::cli;
  const std::string raw(bytes, bytes + size);
  const std::string line = OneLine(raw);
  PGQUORUM_CHECK(OneLine(line) == line && DisplayWidth(line) <= line.size());
  PGQUORUM_CHECK(line.find_first_of("\033\r\n\a\b") == std::string::npos);

  std::string script = raw;
  for (char& c : script) {
    const auto byte = static_cast<unsigned char>(c);
    c = byte >= 0x80 ? "'\"$;-/*\\()e \n;a'"[byte % 16] : c;  // what the syntax is made of
  }
  const bool standard_strings = size % 2 == 0;
  ScriptReader reader(script);
  while (const auto statement = reader.Next(standard_strings)) {
    const auto again = ScriptReader(statement->text).Next(standard_strings);
    PGQUORUM_CHECK(again && again->text == statement->text);
  }
  return 0;
}
