// How the workers of a database begin.
#pragma once

namespace pgquorum::replication::server {

// Signals, and a connection to the database that the manager wrote into bgw_extra, as an
// administrator.
void BeginDatabaseWorker();

// Values as text in the forms that change records have, whatever the database's settings are. The
// same as in peer_link.cpp.
void SetTextForms();

}  // namespace pgquorum::replication::server
