// The errors for files of a storage that are damaged, cut short or missing. Each names the file and
// a remedy (docs/fusion/storage-damage.md).
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

inline constexpr char kRestoreHint[] =
    "Stop the servers, then put an intact copy of the file back or restore a backup.";
inline constexpr char kRelationHint[] =
    "system.fusion_check() names the relation. REINDEX an index. For a table, restore a backup, or "
    "TRUNCATE and reload it.";

// The name of the file that holds the page.
std::string FileOf(PageId page);

// All are kErrDamaged. `fault` continues a sentence: "is missing".
Status DamagedFile(std::string_view name, std::string_view fault);
// Its checksum or its address is wrong.
Status DamagedPage(PageId page);
// It was written once, and now reads as zeros.
Status LostPage(PageId page);
// For a page without which the redo cannot be replayed: no statement can help then.
Status UnrecoverablePage(Status damage);

}  // namespace pgquorum::fusion

#include "base/pure.h"
