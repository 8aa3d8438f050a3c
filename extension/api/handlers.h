// How errors of pgquorum's SQL functions and statements are reported.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::api {

hooks::Handlers ApiHandlers();

}  // namespace pgquorum::api
