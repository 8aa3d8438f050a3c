// Whether the processes of a stream make progress, in shared memory. One that is blocked or gone
// cannot report that itself, so whoever reads the status judges by its last sign of progress.
#pragma once

#include <cstdint>

namespace pgquorum::replication::server {

// The stages between a commit at one site and its rows at another.
enum class StreamStage : uint8_t { kDecode, kSend, kApply };

// A stage that has made no progress for this long has stalled.
inline constexpr int64_t kStallMs = 5'000;

// The sender tells its peer in this protocol parameter why the decoder has stalled. Release 0.1.0
// ignores it.
inline constexpr char kDecoderStallParameter[] = "pgquorum.decoder_stall";

// This process is that stage from now on. `site` is the peer, or 0 for the decoder. If it exits,
// its last error becomes the reason of a stall. In other processes the next three do nothing.
void BeginStreamStage(StreamStage stage, uint16_t site);
void NoteProgress();
// Lasts until ClearStall(), also across a restart of the process.
void NoteStall(const char* reason);
void ClearStall();

// Why the stage has stalled, in the current memory context; null if it has not.
const char* StallOf(StreamStage stage, uint16_t site);

}  // namespace pgquorum::replication::server
