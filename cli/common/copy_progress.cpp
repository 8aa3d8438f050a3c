#include "cli/common/copy_progress.h"

#include <cstdio>
#include <cstdlib>

#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

constexpr char kProgressQuery[] =
    "SELECT phase, backup_streamed, backup_total FROM pg_catalog.pg_stat_progress_basebackup "
    "JOIN pg_catalog.pg_stat_activity USING (pid) WHERE application_name = $1 AND phase IS NOT "
    "NULL";

constexpr char kClearLine[] = "\r\033[K";

}  // namespace

CopyProgress::~CopyProgress() {
  if (drawn_) {
    std::fputs(kClearLine, stderr);
  }
}

bool CopyProgress::Wanted() {
  return StderrIsTerminal() && !IsQuiet();
}

void CopyProgress::AddSource(Result<Connection> source) {
  if (source.ok()) {
    sources_.push_back(std::move(source).value());
  }
}

void CopyProgress::Update() {
  for (Connection& source : sources_) {
    const Result<Rows> rows = source.Query(kProgressQuery, {application_});
    if (!rows.ok() || rows.value().values.empty()) {
      continue;
    }
    const auto bytes = [&rows](const char* column) {
      return std::strtoll(rows.value().Text(0, column).c_str(), nullptr, 10);
    };
    const std::string line = bytes("backup_total") == 0
                                 ? OneLine(rows.value().Text(0, "phase"))
                                 : FormatProgress(bytes("backup_streamed"), bytes("backup_total"));
    std::fprintf(stderr, "%s%s", kClearLine, line.c_str());
    drawn_ = true;
  }
}

}  // namespace pgquorum::cli
