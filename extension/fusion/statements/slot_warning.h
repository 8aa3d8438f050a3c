// Whoever creates a logical slot on a server with fusion storage is told that it skips fusion rows.
#pragma once

namespace pgquorum::hooks {

void InstallSlotWarning();

}  // namespace pgquorum::hooks
