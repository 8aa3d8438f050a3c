// Where a group's WAL has the last commit. A group that lacks it has gone back in time, which its
// watermark shows only after the resolver's next round (docs/design/0053).
#pragma once

#include "extension/sharding/session/link.h"

namespace pgquorum::sharding {

// At the group: from now on, this session tells its client the position of each commit.
void ReportCommitPositions();
// After a commit or PREPARE TRANSACTION. Does not raise.
void ReportCommitPosition();
// For a position that this server or an earlier primary has reported.
bool HasCommit(uint64 timeline_tag, XLogRecPtr lsn);

// At the coordinator, after a commit that wrote through `link`. A standby keeps it with its
// catalog version, until the resolver asks. Does not raise.
void NoteCommit(int group, const Link& link, uint64 version);
// For the resolver: its timeline, position and age; null if it had another version.
const char* StandbyCommit(int group, uint64 version);
// New connections to the group insist on it until the watermark covers it.
void DemandCommit(int group, const GroupCommit& commit);
// JSON for shard_check_watermark(); null if the recorded watermark covers all commits.
const char* UnrecordedCommit(int group);

}  // namespace pgquorum::sharding
