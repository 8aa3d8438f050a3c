// An owner can attach code to a table: index expressions, predicates, domain checks. It must not
// get the rights of whoever has pgquorum work on the table.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/guc.h"
}

namespace pgquorum::pg {

// Runs `work` as the role in a security-restricted operation, as VACUUM does, and undoes what it
// changes of the settings. `work` may raise: the abort of the (sub)transaction restores both.
// `flags` are further ones of the security context.
template <typename Work>
void RunAsOwner(Oid owner, Work work, int flags = 0) {
  Oid user = InvalidOid;
  int security = 0;
  GetUserIdAndSecContext(&user, &security);
  SetUserIdAndSecContext(owner, security | flags | SECURITY_RESTRICTED_OPERATION);
  const int level = NewGUCNestLevel();
  work();
  AtEOXact_GUC(false, level);
  SetUserIdAndSecContext(user, security);
}

}  // namespace pgquorum::pg
