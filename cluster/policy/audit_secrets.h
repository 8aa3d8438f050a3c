// What the audit log may keep. Monitoring roles read it long after a value has been replaced, so it
// shows only what is known to be harmless.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/failover/audit.h"

namespace pgquorum::audit {

// The server's parameters that take a number, a boolean or a word of a list, in lower case.
using PlainParameters = std::set<std::string, std::less<>>;
using Arguments = std::vector<std::pair<std::string, std::string>>;

// As "node=a, command=(hidden)".
std::string ArgumentsText(std::string_view action, const Arguments& arguments,
                          const PlainParameters& plain);

// Also for an event of an older release, or with arguments that SQL has put together. Nothing tells
// where a secret ends in such a text, so the arguments after one are left out.
void HideSecrets(failover::AuditEvent& event, const PlainParameters& plain);

}  // namespace pgquorum::audit

#include "base/pure.h"
