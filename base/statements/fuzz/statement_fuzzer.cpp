// The parser against any bytes: no crash, positions lie in the text, and a quoted value comes back
// as it was.
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <string>

#include "base/check.h"
#include "base/statements/parser.h"

namespace {

using namespace pgquorum::statements;

void Check(const std::string& text) {
  const Parsed parsed = Parse(text);
  if (const auto* error = std::get_if<ParseError>(&parsed)) {
    PGQUORUM_CHECK(!error->status.ok() && error->offset <= text.size());
    IsAdministrationStatement(text, error->offset);
  } else if (const auto* call = std::get_if<Call>(&parsed)) {
    for (const Argument& argument : call->arguments) {
      PGQUORUM_CHECK(argument.values.size() == 1 || (argument.is_list && !argument.values.empty()));
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  static constexpr const char* kPieces[] = {"ALTER SYSTEM ",
                                            "CREATE ALERT a WHEN ",
                                            "ADD REGION r WITH NODES ",
                                            "FAILOVER ",
                                            "NOTIFY ",
                                            "WITH ",
                                            "timeout ",
                                            "= ",
                                            "'a' ",
                                            "'",
                                            "\"",
                                            "(",
                                            ")",
                                            ",",
                                            ";",
                                            "/*",
                                            "*/",
                                            "--",
                                            "\n"};
  const std::string text(bytes, bytes + size);
  std::string pieces;
  std::string quoted;
  for (const char c : text) {
    pieces += kPieces[static_cast<unsigned char>(c) % std::size(kPieces)];
    quoted.append(c == '\'' ? 2 : 1, c);
  }
  Check(text);
  Check(pieces);
  Check("ALTER SYSTEM " + pieces);
  if (const std::string fence = "ALTER SYSTEM FENCE NODE '" + quoted + "'";
      fence.size() <= kMaxStatementBytes) {
    PGQUORUM_CHECK(std::get<Call>(Parse(fence)).arguments.at(0).values.at(0) == text);
  }
  return 0;
}
