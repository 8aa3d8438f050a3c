// What the fusion service tells about damaged files, at the start of its life and in a recovery.
//
// Pure headers first: include this before pgcommon/pg.h.
#pragma once

#include "cachefusion/service/life_files.h"

namespace pgquorum::fusion::server {

// BeginLife() for Member().self, after the repair of its instance's files.
Status BeginOwnLife(Storage& storage, const Roster& roster);

// `problem` keeps a dead instance from being recovered, or is a success. A new one is logged.
void ReportRecoveryProblem(const Status& problem, bool is_new);

}  // namespace pgquorum::fusion::server
