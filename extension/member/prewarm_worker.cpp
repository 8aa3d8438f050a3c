// Loads one database's share of the primary's hot blocks into a standby's shared buffers.
//
// A block may enter shared buffers only under its relation's lock, or it could outlive a replayed
// truncation. Replay may have to wait for that lock, so the disk is read before it is taken.
#include <fcntl.h>

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "base/storage/unique_fd.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_buffers.h"
#include "pgcommon/guard.h"
#include "pgcommon/prewarm_batch.h"

extern "C" {
#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "common/relpath.h"
#include "postmaster/bgworker.h"
#include "storage/dsm.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/timestamp.h"
}

namespace pgquorum::member {
namespace {

// Blocks of one file, which are loaded under one lock.
using PrewarmRun = std::span<const caches::Block>;
constexpr std::size_t kPrewarmRunBlocks = 16;
constexpr long kPrewarmBlocksPerMs = 4;

std::string SegmentPathOf(const caches::Block& block) {
  char* directory = GetDatabasePath(block.database, block.tablespace);
  std::string path = directory + ("/" + std::to_string(block.file));
  pfree(directory);
  if (block.fork != MAIN_FORKNUM) {
    path.append("_").append(forkNames[block.fork]);
  }
  const uint32_t segment = block.number / RELSEG_SIZE;
  return segment == 0 ? path : path + "." + std::to_string(segment);
}

PrewarmRun FirstRun(PrewarmRun blocks) {
  const caches::Block& first = blocks.front();
  std::size_t size = 1;
  while (size < std::min(blocks.size(), kPrewarmRunBlocks) &&
         blocks[size].tablespace == first.tablespace && blocks[size].file == first.file &&
         blocks[size].fork == first.fork &&
         blocks[size].number / RELSEG_SIZE == first.number / RELSEG_SIZE) {
    ++size;
  }
  return blocks.first(size);
}

// Returns the start of the run that exists.
PrewarmRun ReadIntoPageCache(PrewarmRun run) {
  const UniqueFd file(open(SegmentPathOf(run.front()).c_str(), O_RDONLY | O_CLOEXEC));
  PGAlignedBlock page;
  std::size_t size = 0;
  while (file.valid() && size < run.size() &&
         pread(file.get(), page.data, BLCKSZ, off_t{run[size].number % RELSEG_SIZE} * BLCKSZ) ==
             BLCKSZ) {
    ++size;
  }
  return run.first(size);
}

// May raise. Needs a transaction, whose end releases the lock.
void ReadIntoBuffers(PrewarmRun run, shared::PrewarmBatch& batch) {
  const Oid id = compat::RelationOfFile(run.front().tablespace, run.front().file);
  if (!OidIsValid(id) || !ConditionalLockRelationOid(id, AccessShareLock)) {
    return;
  }
  Relation relation = try_relation_open(id, NoLock);
  if (relation == nullptr) {
    return;
  }
  const compat::FileLocator wanted = compat::FileOf(run.front());
  const compat::FileLocator actual = compat::LocatorOf(relation);
  const auto fork = static_cast<ForkNumber>(run.front().fork);
  if (memcmp(&wanted, &actual, sizeof(wanted)) == 0 && RelationIsPermanent(relation) &&
      smgrexists(RelationGetSmgr(relation), fork)) {
    const BlockNumber size = smgrnblocks(RelationGetSmgr(relation), fork);
    for (const caches::Block& block : run) {
      if (block.number < size) {
        ReleaseBuffer(ReadBufferExtended(relation, fork, block.number, RBM_NORMAL, nullptr));
        ++batch.loaded;
      }
    }
  }
  relation_close(relation, NoLock);
}

// Also keeps the disk free for at least half of the time.
void PauseAfter(PrewarmRun run, TimestampTz began) {
  const long for_rate_ms = 1 + static_cast<long>(run.size() - 1) / kPrewarmBlocksPerMs;
  const long busy_ms = TimestampDifferenceMilliseconds(began, GetCurrentTimestamp());
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
            std::clamp(busy_ms, for_rate_ms, 1000L), PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
}

void Prewarm(shared::PrewarmBatch& batch) {
  std::vector<caches::Block> blocks;
  std::ranges::copy_if(batch.blocks(), std::back_inserter(blocks), [](const caches::Block& block) {
    return block.database == MyDatabaseId && block.fork <= MAX_FORKNUM;
  });
  std::ranges::sort(blocks);
  bool logged = false;
  for (PrewarmRun rest = blocks; !rest.empty() && !batch.cancelled && RecoveryInProgress();) {
    const TimestampTz began = GetCurrentTimestamp();
    const PrewarmRun run = FirstRun(rest);
    rest = rest.subspan(run.size());
    const PrewarmRun existing = ReadIntoPageCache(run);
    const Status status = pg::Try([&] {
      if (!existing.empty()) {
        StartTransactionCommand();
        ReadIntoBuffers(existing, batch);
        CommitTransactionCommand();
      }
      PauseAfter(run, began);
    });
    if (!status.ok()) {
      AbortCurrentTransaction();
      if (!std::exchange(logged, true)) {
        ereport(LOG, (errmsg("pgquorum: prewarming skips blocks: %s", status.message().c_str())));
      }
    }
  }
}

void PrewarmMain(dsm_handle handle) {
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  dsm_segment* segment = dsm_attach(handle);
  if (segment == nullptr) {
    return;  // cancelled before this process began
  }
  auto& batch = *static_cast<shared::PrewarmBatch*>(dsm_segment_address(segment));
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(batch.database, InvalidOid, BGWORKER_BYPASS_ALLOWCONN);
  Prewarm(batch);
}

}  // namespace
}  // namespace pgquorum::member

PGQUORUM_EXPORT void pgquorum_prewarm_main(Datum);
void pgquorum_prewarm_main(Datum handle) {
  pgquorum::pg::Entry([&] { pgquorum::member::PrewarmMain(DatumGetUInt32(handle)); });
}
