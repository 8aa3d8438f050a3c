#include "base/program_output.h"

#include <algorithm>
#include <initializer_list>

#include "base/text.h"

#include "base/pure.h"

namespace pgquorum {
namespace {

constexpr std::size_t kNowhere = std::string_view::npos;
constexpr std::string_view kBlanks = " \t\r\n";

std::size_t FindFirstOf(std::string_view text, std::initializer_list<std::string_view> words) {
  std::size_t first = kNowhere;
  for (const std::string_view word : words) {
    first = std::min(first, text.find(word));
  }
  return first;
}

// Progress reports end their lines with a carriage return.
std::string_view TakeOutputLine(std::string_view& output) {
  const std::string_view line = output.substr(0, output.find_first_of("\r\n"));
  output.remove_prefix(std::min(line.size() + 1, output.size()));
  return line.substr(0, line.find_last_not_of(kBlanks) + 1);
}

bool IsContinuation(std::string_view line) {
  return line.empty() || kBlanks.find(line.front()) != kNowhere;
}

// Where the line's error begins, if it has one. A log has a timestamp before the severity, and a
// tool its name before "error:".
std::size_t ErrorStart(std::string_view line) {
  const std::string lower = AsciiLower(line);
  const std::size_t severity = FindFirstOf(line, {"ERROR: ", "FATAL: ", "PANIC: "});
  const std::size_t word = FindFirstOf(lower, {"error:", "fatal:"});
  const std::size_t harmless =
      FindFirstOf(lower, {"warn:", "warning:", "log:", "info:", "debug:", "detail:", "hint:"});
  return word < std::min(severity, harmless) && !IsContinuation(line) ? 0 : severity;
}

}  // namespace

std::string ErrorReason(std::string_view output, std::size_t max_bytes) {
  std::string reason;
  while (!output.empty()) {
    const std::string_view line = TakeOutputLine(output);
    if (const std::size_t start = ErrorStart(line); start != kNowhere) {
      reason = line.substr(start);
      output.remove_prefix(std::min(output.find_first_not_of(kBlanks), output.size()));
      if (reason.ends_with(':') && !output.empty()) {
        reason.append(" ").append(TakeOutputLine(output));
      }
      break;
    }
    const bool is_advice = !reason.empty() && FindFirstOf(line, {"--help", "'-h'"}) != kNowhere;
    if (!line.empty() && !is_advice && (reason.empty() || !IsContinuation(line))) {
      reason = line.substr(line.find_first_not_of(kBlanks));
    }
  }
  return PrintableAscii(std::string_view(reason).substr(0, max_bytes));
}

}  // namespace pgquorum
