// A connection to another site.
#pragma once

#include "pgcommon/remote/connection.h"

namespace pgquorum::replication::server {

// Values come as text in the forms that change records have. Raises 08006 with libpq's words.
// Whoever opened a link closes it, also after an error. The other site refuses a copy of
// `own_site` (sql/replication/site_connections.sql); 0 stands for a database in no group.
void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name,
              uint16_t own_site);
// The same for the site that the catalog names. Needs a transaction.
void OpenLink(remote::Connection* link, const char* conninfo, const char* application_name);

}  // namespace pgquorum::replication::server
