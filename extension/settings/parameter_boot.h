// Keeps changes of parameters from leaving a member unable to start
// (docs/operate/configuration.md).
#pragma once

namespace pgquorum::settings {

// In the postmaster, after boot::PrepareStart() and before anything is sized by the parameters.
void PrepareParameters();

}  // namespace pgquorum::settings
