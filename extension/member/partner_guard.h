// Connections of the other cluster of a pair (docs/design/0051-cluster-pair.md). They get only WAL
// that no failover in this cluster takes back, and never count for a commit.
#pragma once

#include "pgcommon/pg.h"

struct Port;

namespace pgquorum::member::partner_guard {

// For a login of pgquorum_replicator. False if it does not have a key of the partner.
bool Admit(const Port& connection);

bool IsPartnerSession();

}  // namespace pgquorum::member::partner_guard
