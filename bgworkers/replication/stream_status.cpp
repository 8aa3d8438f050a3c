#include "bgworkers/replication/stream_status.h"

#include <array>
#include <chrono>

#include "pgcommon/memory_policy.h"
#include "pgcommon/pg.h"

extern "C" {
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/builtins.h"
}

namespace pgquorum::replication::server {

namespace {

constexpr int kStatusDatabases = 32;
constexpr int kStatusSites = 16;  // the IDs of living sites differ modulo this
constexpr std::array kStageNames = {"the decoder", "the sender", "the apply worker"};

using StallReason = std::array<char, 240>;

struct StageStatus {
  pg_atomic_uint64 progress_ms;
  slock_t mutex;  // for the rest
  bool used;
  uint16_t site;
  StallReason reason;  // empty: none is known
};

struct DatabaseStatus {
  Oid database;  // 0: free
  std::array<std::array<StageStatus, kStatusSites>, kStageNames.size()> stages;
};
using StatusTable = std::array<DatabaseStatus, kStatusDatabases>;
static_assert(sizeof(StatusTable) <= kStreamStatusBytes);

StageStatus* g_own_status = nullptr;
const char* g_own_name = nullptr;
bool g_stall_noted = false;
StallReason g_last_error;
emit_log_hook_type g_next_logger = nullptr;

uint64_t MonotonicMs() {
  auto now = std::chrono::steady_clock::now().time_since_epoch();
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(now).count());
}

void CopyReason(StallReason& to, const char* text) {
  int length = pg_mbcliplen(text, static_cast<int>(strlen(text)), static_cast<int>(to.size()) - 1);
  strlcpy(to.data(), text, static_cast<Size>(length) + 1);
}

void ClaimDatabase(DatabaseStatus& status) {
  status.database = MyDatabaseId;
  for (auto& stage : status.stages) {
    for (StageStatus& one : stage) {
      pg_atomic_init_u64(&one.progress_ms, 0);
      SpinLockInit(&one.mutex);
    }
  }
}

// Null if the server has more site databases than the table has room for.
StageStatus* FindStatus(StreamStage stage, uint16_t site) {
  static DatabaseStatus* own = nullptr;
  if (own == nullptr) {
    bool found = false;
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    auto* table =
        static_cast<StatusTable*>(ShmemInitStruct("pgquorum streams", sizeof(StatusTable), &found));
    if (!found) {
      memset(table, 0, sizeof(StatusTable));
    }
    for (DatabaseStatus& status : *table) {
      if (own == nullptr && status.database == InvalidOid) {
        ClaimDatabase(status);
      }
      own = status.database == MyDatabaseId ? &status : own;
    }
    LWLockRelease(AddinShmemInitLock);
  }
  return own == nullptr ? nullptr : &own->stages[static_cast<Size>(stage)][site % kStatusSites];
}

void RememberError(ErrorData* error) {
  if (error->elevel >= ERROR && error->message != nullptr) {
    CopyReason(g_last_error, error->message);
  }
  if (g_next_logger != nullptr) {
    g_next_logger(error);
  }
}

void NoteExit(int /*code*/, Datum /*argument*/) {
  std::array<char, 2 * sizeof(StallReason)> text{};
  snprintf(text.data(), text.size(), "%s has exited%s%s", g_own_name,
           g_last_error[0] == '\0' ? "" : ": ", g_last_error.data());
  NoteStall(text.data());
}

}  // namespace

void BeginStreamStage(StreamStage stage, uint16_t site) {
  if (g_own_name == nullptr) {
    g_next_logger = emit_log_hook;
    emit_log_hook = RememberError;  // lint: allow(hook) another library, and only in this process
    before_shmem_exit(NoteExit, 0);
  }
  g_own_name = kStageNames[static_cast<Size>(stage)];
  g_own_status = FindStatus(stage, site);
  if (g_own_status == nullptr) {
    return;
  }
  NoteProgress();
  g_stall_noted = true;  // possibly by the process before
  SpinLockAcquire(&g_own_status->mutex);
  if (g_own_status->site != site) {
    g_own_status->reason[0] = '\0';
  }
  g_own_status->used = true;
  g_own_status->site = site;
  SpinLockRelease(&g_own_status->mutex);
}

void NoteProgress() {
  if (g_own_status != nullptr) {
    pg_atomic_write_u64(&g_own_status->progress_ms, MonotonicMs());
  }
}

void NoteStall(const char* reason) {
  if (g_own_status == nullptr) {
    return;
  }
  StallReason copy{};
  CopyReason(copy, reason);
  g_stall_noted = copy[0] != '\0';
  SpinLockAcquire(&g_own_status->mutex);
  g_own_status->reason = copy;
  SpinLockRelease(&g_own_status->mutex);
}

void ClearStall() {
  if (g_stall_noted) {
    NoteStall("");
  }
}

const char* StallOf(StreamStage stage, uint16_t site) {
  StageStatus* status = FindStatus(stage, site);
  if (status == nullptr) {
    return nullptr;
  }
  const char* name = kStageNames[static_cast<Size>(stage)];
  SpinLockAcquire(&status->mutex);
  const bool used = status->used && status->site == site;
  const StallReason reason = status->reason;
  SpinLockRelease(&status->mutex);
  if (!used) {
    return psprintf("%s has not started; max_worker_processes may be too low", name);
  }
  if (reason[0] != '\0') {
    return pstrdup(reason.data());
  }
  const uint64_t progress_ms = pg_atomic_read_u64(&status->progress_ms);
  if (progress_ms + kStallMs > MonotonicMs()) {
    return nullptr;
  }
  return stage == StreamStage::kSend ? "that site does not answer"
                                     : psprintf("%s makes no progress", name);
}

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_stream_stall) {
  using pgquorum::replication::server::StreamStage;
  const char* name = text_to_cstring(PG_GETARG_TEXT_PP(0));
  StreamStage stage = StreamStage::kApply;
  if (strcmp(name, "decode") == 0) {
    stage = StreamStage::kDecode;
  } else if (strcmp(name, "send") == 0) {
    stage = StreamStage::kSend;
  }
  const char* reason =
      pgquorum::replication::server::StallOf(stage, static_cast<uint16_t>(PG_GETARG_INT32(1)));
  fcinfo->isnull = reason == nullptr;
  return reason == nullptr ? Datum{0} : CStringGetTextDatum(reason);
}
