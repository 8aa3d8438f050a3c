// Documented names that are no entries of the settings registry. All names here are in lower case
// and without the prefix.
#pragma once

#include <cstddef>
#include <span>
#include <string_view>

#include "base/status.h"

namespace pgquorum::failover {

inline constexpr std::string_view kSettingPrefix = "pgquorum.";
// pgquorum.minimum_acks plus one.
inline constexpr std::string_view kMinQuorumSize = "min_quorum_size";

struct DocumentedName {
  enum class Kind {
    kParameter,  // another name of the server's parameter `text`
    kAlwaysOn,   // for the reason `text`
    kShown,      // a fact of the cluster; `text` says how to change it
    kElsewhere,  // `text` says what to use instead
    kPlanned,    // belongs to the capability `text`
  };
  std::string_view name;
  Kind kind;
  std::string_view text;
  double scale = 1;  // kParameter: from a number without a unit to the parameter's own
  const char* in_force = nullptr;  // of another kind: the one value that is accepted
  bool restricted = false;         // kShown: only to roles that may read all settings
};

std::span<const DocumentedName> DocumentedNames();
const DocumentedName* FindDocumentedName(std::string_view name);

// The outcome of setting a name that is no kParameter, which never changes anything. It is ok only
// for a value that is `unchanged`.
Status CheckDocumentedName(const DocumentedName& name, bool unchanged);

// The length of the start of `text` that may be logged: an ALTER statement ends after the name of
// a secret setting. Allocates nothing once Settings::All() has been called.
std::size_t LoggableLength(std::string_view text);

}  // namespace pgquorum::failover

#include "base/pure.h"
