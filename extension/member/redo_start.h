#pragma once

namespace pgquorum::hooks {

// Before redo begins.
void RemoveFutureTwoPhaseFiles();

}  // namespace pgquorum::hooks
