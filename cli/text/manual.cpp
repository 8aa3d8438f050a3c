#include <algorithm>
#include <cctype>

#include "cli/text/display.h"
#include "cli/text/help.h"

namespace pgquorum::cli {
namespace {

constexpr char kIntroduction[] = R"(.SH NAME
pgquorum \- run PostgreSQL servers as one cluster
.SH SYNOPSIS
.B pgquorum
[\fIoptions\fR] \fIcommand\fR [\fIarguments\fR]
.br
.B pgquorum
[\fIoptions\fR] < \fIscript.sql\fR
.SH DESCRIPTION
.B pgquorum
sets up, inspects and administers a cluster. It works on local files and processes, and through SQL
on any member. Without a command it runs the SQL on standard input. Results go to standard output,
progress and errors to standard error.
.SH OPTIONS
These may precede or follow any command that has a use for them.
)";

constexpr char kEnding[] = R"(.SH ENVIRONMENT
.TP
.BR PGHOST ", " PGPORT ", " PGUSER ", " PGDATABASE ", " PGPASSFILE ", " PGSERVICE
libpq's variables choose the member unless an option does.
.TP
.B PGDATA
The data directory for the commands that manage this machine's server.
.TP
.B NO_COLOR
Any value turns colors off.
.SH EXIT STATUS
.TP
.B 0
Success.
.TP
.B 1
Failure.
.TP
.B 2
Invalid arguments.
.TP
.B 3
The status or the checks show a problem.
.SH SEE ALSO
.BR psql (1),
.BR pg_ctl (1),
.BR postgres (1)
)";

std::string Roff(const std::string& text) {
  std::string escaped = "\\&";  // keeps a leading dot or quote from being a request
  for (const char c : OneLine(text)) {
    escaped += c == '\\' ? "\\e" : c == '-' ? "\\-" : c == '`' ? "" : std::string(1, c);
  }
  return escaped;
}

std::string Capitals(std::string word) {
  for (char& c : word) {
    c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  }
  return word;
}

std::string OptionParagraph(const OptionHelp& option) {
  std::string title = "\\fB" + Roff(JoinWords(option.names, ", ")) + "\\fR";
  if (option.takes_value) {
    const std::string value = !option.choices.empty()     ? JoinWords(option.choices, "|")
                              : option.positional.empty() ? "VALUE"
                                                          : Capitals(option.positional);
    title += (option.names.empty() ? "\\fI" : " \\fI") + Roff(value) + "\\fR";
  }
  const std::string note = option.required ? " (required)"
                           : option.default_value.empty()
                               ? ""
                               : " (default: " + option.default_value + ")";
  return ".TP\n" + title + "\n" + Roff(option.description + note) + "\n";
}

void DescribeCommand(const CommandHelp& program, const CommandHelp& command,
                     const std::string& parent, std::string& page) {
  const std::string path = parent + " " + JoinWords(command.names, "|");
  for (const CommandHelp& below : command.commands) {
    DescribeCommand(program, below, path, page);
  }
  if (!command.commands.empty()) {
    return;
  }
  std::string synopsis = path;
  std::string options;
  for (const OptionHelp& option : command.options) {
    if (!option.positional.empty()) {
      const std::string name = Capitals(option.positional);
      synopsis += option.required ? " " + name : " [" + name + "]";
    }
    const bool common =
        std::any_of(program.options.begin(), program.options.end(), [&](const OptionHelp& other) {
          return other.names == option.names && other.description == option.description;
        });
    options += common ? "" : OptionParagraph(option);
  }
  page += ".SS " + Roff(synopsis) + "\n" + Roff(command.description) + ".\n" + options;
}

}  // namespace

std::string ManualPage(const CommandHelp& program, const std::string& version) {
  std::string page = ".TH PGQUORUM 1 \"\" \"pgquorum " + version + "\"\n.ad l\n" + kIntroduction;
  for (const OptionHelp& option : program.options) {
    page += OptionParagraph(option);
  }
  page += ".SH COMMANDS\n";
  for (const CommandHelp& command : program.commands) {
    DescribeCommand(program, command, "pgquorum", page);
  }
  return page + kEnding;
}

}  // namespace pgquorum::cli
