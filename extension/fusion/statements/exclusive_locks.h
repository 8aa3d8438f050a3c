// Takes the locks from SHARE upward that can be told from a statement at every instance before it
// runs. The fence would take them afterwards. But then they could not yield, a standby's
// transaction that the statement waits for could need a sequence that it has locked meanwhile, and
// a timeout would waste its work.
#pragma once

struct Node;

namespace pgquorum::fusion::server {

// On the primary, before a statement with MayChangeCatalogs(). Raises.
void TakeExclusiveLocks(Node* statement);

}  // namespace pgquorum::fusion::server
