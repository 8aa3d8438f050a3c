// How a command's result reaches the terminal or the pipe: once, or again and again with --watch.
#include <algorithm>
#include <cstdio>
#include <ctime>

#include "cli/common/await.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

Tone ToneOfValue(std::string column, const std::string& text) {
  static const std::map<std::string, Tone> kTones = {
      {"healthy", Tone::kGood},     {"primary", Tone::kGood},     {"Leader", Tone::kGood},
      {"streaming", Tone::kGood},   {"running", Tone::kGood},     {"succeeded", Tone::kGood},
      {"resolved", Tone::kGood},    {"degraded", Tone::kWarning}, {"pending", Tone::kWarning},
      {"warning", Tone::kWarning},  {"drained", Tone::kWarning},  {"abandoned", Tone::kWarning},
      {"failed", Tone::kBad},       {"fenced", Tone::kBad},       {"firing", Tone::kBad},
      {"disconnected", Tone::kBad}, {"critical", Tone::kBad},     {"unknown", Tone::kBad},
      {"refused", Tone::kBad},      {"stalled", Tone::kBad}};
  column[0] = static_cast<char>(column[0] | ' ');  // patronictl's titles begin with a capital
  const auto found = kTones.find(text);
  if (column == "status") {
    return found == kTones.end() ? Tone::kBad : found->second;
  }
  const bool telling =
      column == "role" || column == "state" || column == "outcome" || column == "severity";
  return telling && found != kTones.end() ? found->second : Tone::kPlain;
}

int Show(const Result<Output>& output, bool json, int indent) {
  if (!output.ok()) {
    return ReportError(output.status());
  }
  if (!json) {
    std::fputs(output.value().text.c_str(), stdout);
  } else if (!output.value().json.is_null()) {
    PrintJsonDocument(output.value().json, indent);
  }
  if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0) {
    return ReportError(SystemErrorErrno("could not write to standard output"));
  }
  return output.value().exit_code;
}

void PrintWatchTitle(const Verb& verb, int interval_s) {
  char clock[16] = "";
  const std::time_t now = std::time(nullptr);
  std::tm local{};
  std::strftime(clock, sizeof(clock), "%T", localtime_r(&now, &local));
  const std::string title =
      "pgquorum " + verb.path + ", every " + std::to_string(interval_s) + " s: " + clock;
  std::printf("%s%s\n\n", StdoutIsTerminal() ? "\033[H\033[2J" : "",
              Paint(title, Tone::kDim, UseColor()).c_str());
  std::fflush(stdout);
}

// Goes on through errors: the node that is asked may be restarting.
int Watch(const Verb& verb, const Arguments& arguments) {
  const int interval_s = arguments["interval"].number;
  for (int left = arguments["count"].number;;) {
    const Result<Output> output = verb.run(arguments);
    if (!arguments.json) {
      PrintWatchTitle(verb, interval_s);
    }
    const int code = Show(output, arguments.json, -1);
    if (code == kExitUsage || std::ferror(stdout) != 0 || (left > 0 && --left == 0)) {
      return code;
    }
    Pause(std::chrono::seconds(interval_s));
  }
}

}  // namespace

std::string FormatRows(const Rows& rows, const std::vector<std::string>& columns) {
  std::vector<std::string> header;
  std::vector<std::size_t> chosen;
  for (std::size_t i = 0; i < (columns.empty() ? rows.columns : columns).size(); ++i) {
    // A view of another version may lack a column.
    const std::size_t at = columns.empty() ? i : rows.ColumnIndex(columns[i]);
    if (at < rows.columns.size()) {
      header.push_back(rows.columns[at]);
      chosen.push_back(at);
    }
  }
  std::vector<std::vector<Cell>> table;
  for (const auto& row : rows.values) {
    std::vector<Cell>& cells = table.emplace_back();
    for (const std::size_t c : chosen) {
      const std::string text = row[c].value_or("-");
      cells.push_back({text, row[c] ? ToneOfValue(rows.columns[c], text) : Tone::kDim,
                       IsNumberType(rows.types[c])});
    }
  }
  return FormatTable(header, table, UseColor());
}

int RunVerb(const Verb& verb, const Arguments& arguments) {
  return arguments["watch"].flag ? Watch(verb, arguments)
                                 : Show(verb.run(arguments), arguments.json, 2);
}

}  // namespace pgquorum::cli
