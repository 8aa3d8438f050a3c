#include "backup/wal_dump.h"

#include <algorithm>

#include "backup/text.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

// What follows the first `label`, without leading blanks and up to `end`.
std::string_view DumpField(std::string_view line, std::string_view label, char end) {
  const std::size_t at = line.find(label);
  line.remove_prefix(at == std::string_view::npos ? line.size() : at + label.size());
  line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
  return line.substr(0, line.find(end));
}

// "COMMIT time; rels: a b; ..." or "COMMIT_PREPARED xid: time; ...", and the same for ABORT.
void ReadTransactionEnd(std::string_view line, std::string_view description, WalEvent& event) {
  const std::string_view word = description.substr(0, description.find(' '));
  const bool prepared = word.ends_with("_PREPARED");
  const std::string_view xid =
      prepared ? DumpField(description, word, ':') : DumpField(line, "tx:", ',');
  const std::string_view time = DumpField(description, prepared ? ":" : word, ';');
  event.kind = word.starts_with("COMMIT") ? WalEvent::Kind::kCommit : WalEvent::Kind::kAbort;
  event.xid = static_cast<uint32_t>(ParseUnsigned(xid).value_or(0));
  event.time = time.substr(0, time.find(" UTC"));
  const std::string_view files = DumpField(description, "; rels:", ';');
  if (event.kind == WalEvent::Kind::kCommit && !files.empty()) {
    event.dropped_files = static_cast<uint32_t>(std::ranges::count(files, ' ')) + 1;
  }
}

}  // namespace

std::vector<WalEvent> ParseWalDump(std::string_view output) {
  constexpr std::string_view kRestorePoint = "RESTORE_POINT ";
  std::vector<WalEvent> events;
  while (!output.empty()) {
    const std::string_view line = TakeLine(output);
    const std::optional<Lsn> lsn = ParseLsn(DumpField(line, "lsn:", ','));
    if (!line.starts_with("rmgr: ") || !lsn) {
      continue;
    }
    WalEvent& event = events.emplace_back();
    event.lsn = *lsn;
    const std::string_view description = DumpField(line, "desc:", '\n');
    if (description.starts_with(kRestorePoint)) {
      event.kind = WalEvent::Kind::kRestorePoint;
      event.name = description.substr(kRestorePoint.size());
    } else if (description.starts_with("COMMIT") || description.starts_with("ABORT")) {
      ReadTransactionEnd(line, description, event);
    }
  }
  return events;
}

}  // namespace pgquorum::backup
