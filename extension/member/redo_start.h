#pragma once

namespace pgquorum::member {

// Before redo begins.
void RemoveFutureTwoPhaseFiles();

}  // namespace pgquorum::member
