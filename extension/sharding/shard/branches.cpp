#include "extension/sharding/shard/branches.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/locks.h"

#include <bitset>

namespace pgquorum::sharding {
namespace {

constexpr int kAnyChunk = kMaxChunks;

std::bitset<kMaxChunks + 2> g_written_chunks;

uint32 PlaceOfChunk(int chunk) {
  return static_cast<uint32>(chunk - kReferenceChunk);
}

// A request for the lock would hold up later branches, and two such would deadlock across groups.
void AwaitBranchesOf(int chunk, const Stopwatch& waited, int timeout_ms) {
  const LOCKTAG lock = TagOf(LockKind::kBranch, PlaceOfChunk(chunk));
  int count = 0;
  const VirtualTransactionId* branches = GetLockConflicts(&lock, ShareLock, &count);
  for (int i = 0; i < count; ++i) {
    while (!VirtualXactLock(branches[i], false)) {
      if (waited.HasRun(timeout_ms)) {
        ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE),
                        errmsg("the commits of the shard group are not resolved yet"),
                        errhint("See system.distributed_transactions.")));
      }
      Nap(waited.HasRun(100) ? 20 : 1);
    }
  }
}

}  // namespace

void NoteWrittenChunk(int chunk) {
  if (chunk >= kReferenceChunk && chunk < kMaxChunks) {
    g_written_chunks.set(PlaceOfChunk(chunk)).set(PlaceOfChunk(kAnyChunk));
  }
}

void MarkBranch() {
  // A schema change, or the switch of a move. Every reader waits for this chunk.
  if ((static_cast<unsigned>(MyXactFlags) & XACT_FLAGS_ACQUIREDACCESSEXCLUSIVELOCK) != 0) {
    NoteWrittenChunk(kReferenceChunk);
  }
  for (uint32 place = 0; place < g_written_chunks.size(); ++place) {
    if (g_written_chunks[place]) {
      SetLock(TagOf(LockKind::kBranch, place), RowExclusiveLock, true);
    }
  }
}

void ForgetWrittenChunks() {
  g_written_chunks.reset();
}

void AwaitBranches(int timeout_ms, StringInfo in) {
  const Stopwatch waited = Stopwatch::Started();
  AwaitBranchesOf(kReferenceChunk, waited, timeout_ms);
  for (int left = GetBetween(in, 0, kMaxChunks); left > 0; --left) {
    AwaitBranchesOf(GetBetween(in, 0, kMaxChunks - 1), waited, timeout_ms);
  }
}

void AwaitAllBranches(int timeout_ms) {
  AwaitBranchesOf(kAnyChunk, Stopwatch::Started(), timeout_ms);
}

}  // namespace pgquorum::sharding
