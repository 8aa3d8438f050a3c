// While the cluster has a backup repository, a helper of the primary takes a cut each second and
// copies the redo of all instances into the WAL (docs/design/0052-fusion-archive.md).
#pragma once

namespace pgquorum::fusion::server {

// Every turn of the fusion worker: starts the helper, or lets the redo go that it no longer needs.
void KeepRedoShipper();

// Returns when the WAL has a cut of a moment after the call; at once on a standby, and without a
// storage or a repository. Raises.
void AwaitCut();

}  // namespace pgquorum::fusion::server
