// Statements that need more than to run here, or at all sites.
#pragma once

#include "extension/replication/replicated_ddl.h"

namespace pgquorum::replication::server::schema_changes {

// For a statement of DdlClass::kRefused.
void RefuseIfShared(Node* statement);

// Before a statement runs at all sites: the schema that it creates or renames is replicated.
void ReplicateNewSchema(Node* statement);

// For a DROP of temporary relations and others, a call whose text names the others alone. That is
// what other sites run; the parse tree stays whole. Any other call is returned as it is.
pg::UtilityCall WithoutTemporaryNames(const pg::UtilityCall& call);

// CLUSTER of a partitioned table commits after each partition, so it runs at this site only. The
// indexes that it would mark are marked first, by statements that are replicated as usual.
void MarkClusteredPartitions(const pg::UtilityCall& call);

}  // namespace pgquorum::replication::server::schema_changes
