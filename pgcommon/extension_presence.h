// Whether this database has the extension, for code that runs at each statement or that cannot read
// the catalogs. The answer is cached until the schema pgquorum_internal comes or goes.
#pragma once

namespace pgquorum::pg {

enum class Presence { kUnknown, kAbsent, kPresent };

// Reads the catalog if the answer is unknown and a transaction allows it. May raise.
Presence LookForExtension();

// Reads nothing and does not raise.
Presence KnownPresence();

}  // namespace pgquorum::pg
