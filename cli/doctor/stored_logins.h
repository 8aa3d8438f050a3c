// The connection strings of shard groups and sites that rely on the server's identity or files.
#pragma once

#include "cli/common/sql.h"
#include "cli/doctor/facts.h"

namespace pgquorum::cli::doctor {

// As "site 2 of database shop has no password". It needs a superuser if there are any strings.
Result<Names> AskPrivilegedLogins(Connection& connection);

}  // namespace pgquorum::cli::doctor
