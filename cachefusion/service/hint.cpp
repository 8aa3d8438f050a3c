#include "cachefusion/service/hint.h"

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::string_view kSpace = " \t\r\n\f";
constexpr std::string_view kOpening = "/*+";

// Removes the text up to the first of `ends`, and returns it.
std::string_view TakeUntil(std::string_view& text, std::string_view ends) {
  const std::string_view taken = text.substr(0, text.find_first_of(ends));
  text.remove_prefix(taken.size());
  return taken;
}

std::string_view SkipSpace(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(kSpace), text.size()));
}

bool IsParallel(std::string_view name) {
  return AsciiLower(name) == "parallel";
}

// `arguments` begins with its parenthesis.
Result<int> ParseDop(std::string_view arguments) {
  const std::string_view digits = SkipSpace(arguments.substr(1));
  int dop = 0;
  const char* end = std::from_chars(digits.data(), digits.data() + digits.size(), dop).ptr;
  if (dop <= 0 || SkipSpace(digits.substr(static_cast<std::size_t>(end - digits.data()))) != ")") {
    return Status::Error("22023", "invalid PARALLEL hint")
        .WithHint("Write PARALLEL, or PARALLEL(n) with a positive number of processes.");
  }
  return dop;
}

}  // namespace

bool BeginsWithHint(std::string_view text) {
  return SkipSpace(text).starts_with(kOpening);
}

Result<int> ParseParallelHint(std::string_view text, int default_dop) {
  std::string_view hints = BeginsWithHint(text) ? SkipSpace(text).substr(kOpening.size()) : "";
  hints = SkipSpace(hints.substr(0, hints.find("*/")));
  while (!hints.empty()) {
    const std::string_view name = TakeUntil(hints, "( \t\r\n\f");
    hints = SkipSpace(hints);
    const std::size_t close = std::min(hints.find(')'), hints.size());
    const std::string_view arguments = hints.starts_with('(') ? hints.substr(0, close + 1) : "";
    if (IsParallel(name)) {
      return arguments.empty() ? Result<int>(default_dop) : ParseDop(arguments);
    }
    hints = SkipSpace(hints.substr(arguments.size()));
  }
  return 0;
}

}  // namespace pgquorum::fusion
