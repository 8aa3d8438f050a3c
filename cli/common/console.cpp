#include "cli/common/console.h"

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>

#include <unistd.h>

namespace pgquorum::cli {
namespace {

bool quiet = false;
bool stdout_reserved = false;
std::vector<std::string> said_so_far;

}  // namespace

Status InvalidArgument(std::string message) {
  return Status::Error(kInvalidArgument, std::move(message));
}
Status WrongState(std::string message) {
  return Status::Error(kWrongState, std::move(message));
}
Status SystemError(std::string message) {
  return Status::Error(kSystemError, std::move(message));
}
Status SystemErrorErrno(std::string message) {
  return SystemError(std::move(message) + ": " + std::strerror(errno));
}

int ReportError(const Status& status) {
  std::fprintf(stderr, "pgquorum: %s\n", Printable(status.message()).c_str());
  if (!status.detail().empty()) {
    std::fprintf(stderr, "  detail: %s\n", Printable(status.detail()).c_str());
  }
  if (!status.hint().empty()) {
    std::fprintf(stderr, "  hint: %s\n", Printable(status.hint()).c_str());
  }
  const auto general = {kInvalidArgument, kSystemError, kWrongState, kConnectionFailure};
  if (std::find(general.begin(), general.end(), status.sqlstate()) == general.end()) {
    std::fprintf(stderr, "  SQLSTATE: %s\n", status.sqlstate().c_str());
  }
  return status.sqlstate() == kInvalidArgument ? kExitUsage : kExitFailed;
}

void Say(const std::string& text) {
  said_so_far.push_back(text);
  if (!quiet) {
    std::fprintf(stderr, "%s\n", Printable(text).c_str());
  }
}

void Warn(const std::string& text) {
  std::fprintf(stderr, "pgquorum: warning: %s\n", Printable(text).c_str());
}

void SetQuiet(bool value) {
  quiet = value;
}

void Conclude(const std::string& text) {
  said_so_far.push_back(text);
  if (!stdout_reserved) {
    std::printf("%s\n", Printable(text).c_str());
  }
}

void ReserveStdoutForJson() {
  stdout_reserved = true;
}

bool IsQuiet() {
  return quiet;
}

const std::vector<std::string>& SaidSoFar() {
  return said_so_far;
}

bool StdoutIsTerminal() {
  return isatty(STDOUT_FILENO) == 1;
}
bool StderrIsTerminal() {
  return isatty(STDERR_FILENO) == 1;
}

bool UseColor() {
  const char* off = std::getenv("NO_COLOR");
  const char* terminal = std::getenv("TERM");
  return StdoutIsTerminal() && (off == nullptr || *off == '\0') &&
         (terminal == nullptr || std::strcmp(terminal, "dumb") != 0);
}

void PrintTable(const std::vector<std::string>& header,
                const std::vector<std::vector<Cell>>& rows) {
  std::fputs(FormatTable(header, rows, UseColor()).c_str(), stdout);
}

}  // namespace pgquorum::cli
