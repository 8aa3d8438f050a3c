#include "extension/router/outcome_session.h"

#include "cluster/failover/ids.h"
#include "router/outcome_search.h"
#include "extension/router/router_channel.h"
#include "pgcommon/port.h"

extern "C" {
#include "access/timeline.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
}

#include <csignal>

#include "extension/member/commit_gate.h"
#include "extension/router/commit_marker.h"
#include "pgcommon/boundary.h"
#include "pgcommon/outcome_memory.h"
#include "pgcommon/shmem.h"
#include "pgcommon/wal_files.h"

namespace pgquorum::router::server {
namespace {

constexpr long kOutcomeIdleMs = 1000;

class OwnServer final : public SearchHost {
 public:
  std::vector<Finding> Answer(const std::vector<OutcomeQuestion>& questions) {
    if (RecoveryInProgress() || !commit_gate::IsOpen() ||
        shmem::OutcomeMemory().judged_timeline != GetWALInsertionTimeLine()) {
      return std::vector<Finding>(questions.size());
    }
    if (timelines_.empty()) {
      ReadHistory();
    }
    return Search(*this, history_, questions);
  }

 private:
  // A primary keeps its timeline until it restarts.
  void ReadHistory() {
    history_ = {shmem::Attach()->gate.epoch_generation, GetWALInsertionTimeLine(),
                shmem::OutcomeMemory().lossless_since};
    const List* newest_first = readTimeLineHistory(history_.timeline);
    for (int i = list_length(newest_first); i-- > 0;) {
      const auto* entry = static_cast<TimeLineHistoryEntry*>(list_nth(newest_first, i));
      timelines_.push_back({failover::Timeline(entry->tli), failover::Lsn(entry->end)});
      if (i > 0) {
        history_.forks[entry->tli] = entry->end;
      }
    }
  }

  bool EndBackend(uint64_t backend) override {
    for (const shared::MarkingBackend& slot : shmem::MarkingBackends()) {
      if (const int32_t pid = slot.pid; backend != 0 && slot.identity == backend) {
        kill(pid, SIGTERM);
        return false;
      }
    }
    return true;
  }

  // The router bounds the wait, by closing the connection.
  std::optional<uint64_t> FlushToQuorum() override {
    const uint64_t end = FlushNoop("fence");
    while (commit_gate::IsOpen()) {
      if (AwaitQuorumBriefly(end)) {
        return end;
      }
      if (!pq_check_connection()) {
        proc_exit(0);
      }
    }
    return std::nullopt;
  }

  bool Scan(uint64_t start_lsn, uint64_t end_lsn, MarkerScan& scan) override {
    pg::WalFiles files(timelines_);
    XLogReaderState* reader = files.reader();
    if (start_lsn == InvalidXLogRecPtr ||
        XLogFindNextRecord(reader, start_lsn) == InvalidXLogRecPtr) {
      return false;
    }
    while (reader->EndRecPtr < end_lsn) {
      CHECK_FOR_INTERRUPTS();
      if (char* error = nullptr; XLogReadRecord(reader, &error) == nullptr) {
        return false;
      }
      if (reader->ReadRecPtr >= end_lsn) {
        break;
      }
      const int info = XLogRecGetInfo(reader) & ~XLR_INFO_MASK;
      if (XLogRecGetRmid(reader) == RM_XLOG_ID && info == XLOG_NOOP) {
        scan.OnNoop(XLogRecGetXid(reader), {XLogRecGetData(reader), XLogRecGetDataLen(reader)});
      } else if (XLogRecGetRmid(reader) == RM_XACT_ID &&
                 (info & XLOG_XACT_OPMASK) == XLOG_XACT_COMMIT) {
        scan.OnCommit(XLogRecGetXid(reader), reader->EndRecPtr);
      }
    }
    return true;
  }

  PrimaryHistory history_;
  std::vector<failover::TimelineSwitch> timelines_;
};

}  // namespace

void RunOutcomeSession() {
  // Every error ends the process, so none crosses a destructor.
  ExitOnAnyError = true;
  disable_all_timeouts(false);
  MemoryContextSwitchTo(TopMemoryContext);
  pg::Boundary([] {
    OwnServer server;
    while (const std::optional<std::string_view> request = PollRequest()) {
      if (request->empty()) {
        WaitForRouter(kOutcomeIdleMs);
        continue;
      }
      const auto questions =
          DecodeOutcomeBody<std::vector<OutcomeQuestion>>(OutcomeKind::kQuestions, *request);
      if (!questions) {
        break;
      }
      SendToRouter(OutcomeBody(OutcomeKind::kFindings, Encode(server.Answer(*questions))));
    }
  });
  proc_exit(0);
}

}  // namespace pgquorum::router::server
