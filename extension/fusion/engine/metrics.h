// The engine's counters for processes that cannot attach to it (pgcommon/stats_memory.h).
#pragma once

#include "extension/fusion/engine/engine.h"

namespace pgquorum::fusion::server {

// In each turn of the worker; does its work about once a second.
// `engine` may be null while the storage is not open.
void PublishMetrics(Engine* engine);

}  // namespace pgquorum::fusion::server
