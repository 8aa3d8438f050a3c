// Stamping replaces the transaction words on a page by their outcomes, so that readers need not ask
// the transaction table.
#pragma once

#include "cachefusion/storage/cache.h"
#include "cachefusion/tx/visibility.h"

namespace pgquorum::fusion {

// Of a table page or an overflow page, which is held exclusively; others are left alone.
Status StampPage(Cache& pages, PageGuard& guard, Visibility& visibility);
// For a version that is copied to another place.
Result<VersionHeader> Stamped(VersionHeader version, Visibility& visibility);

}  // namespace pgquorum::fusion

#include "base/pure.h"
