// PostgreSQL logs an ACCESS EXCLUSIVE lock as soon as it has it, and replay then cancels the
// relation's users. No hook comes in between. So the relations that a statement is going to lock
// are found here, and locked at every instance first. One that is missed is left to replay.
#pragma once

struct Node;

namespace pgquorum::fusion::server {

// On the primary, before a statement with MayChangeCatalogs(). Raises.
void TakeExclusiveLocks(Node* statement);

}  // namespace pgquorum::fusion::server
