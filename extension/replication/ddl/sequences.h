// Sequences that a migration uses (sql/replication/sequence_seeds.sql), and setval() at the other
// sites (sequence_setval.sql).
#pragma once

namespace pgquorum::replication::server {

// For each round of the manager. Logs its errors.
void MaintainSequences();

}  // namespace pgquorum::replication::server
