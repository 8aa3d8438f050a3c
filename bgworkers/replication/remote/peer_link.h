// A connection to another site.
#pragma once

#include "pgcommon/remote/connection.h"

namespace pgquorum::replication::server {

// Values come as text in the forms that change records have. Raises 08006 with libpq's words.
// Whoever opened a link closes it, also after an error.
void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name);

}  // namespace pgquorum::replication::server
