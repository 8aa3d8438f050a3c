// Consumers of slots and base backups must not take the WAL senders that standbys need: commits
// would wait, and a new primary could not settle.
#pragma once

namespace pgquorum::member::sender_reserve {

// At login. Ends a replication connection of another role than the members' with 53300, if it would
// leave fewer WAL senders than there are other data nodes.
void Check(const char* user);

}  // namespace pgquorum::member::sender_reserve
