// A pooled backend of the primary marks its commits in the WAL, so that its router can learn their
// outcome without it (docs/design/0061-commit-outcomes.md).
#pragma once

#include <cstdint>
#include <string_view>

namespace pgquorum::hooks {
struct Commit;
}

namespace pgquorum::router::server {

// At a pooled login, before its ReadyForQuery.
void BeginCommitMarkers();
// If not, the next four do nothing.
bool MarksCommits();

// At pre-commit, before the write gate. May raise.
void MarkCommit(const hooks::Commit& commit);
// Before an effect that no commit record decides. May wait for the quorum, and raise.
void AnnounceEscape();
// Between requests, at the router's command.
void ResumeGuard();
// Whether the transaction may send a notification; false at its end.
void NoteNotify(bool notifies = true);
// Tells the router not to run this transaction again unseen.
void ForbidReplay();
// AnnounceEscape() has nothing left to do in this transaction.
bool HasEscaped();

// Writes and flushes an XLOG_NOOP that is no part of the transaction. Returns its end.
uint64_t FlushNoop(std::string_view data);
// Waits a moment. True if the quorum has the WAL up to there, and the write gate is still open.
bool AwaitQuorumBriefly(uint64_t lsn);

}  // namespace pgquorum::router::server
