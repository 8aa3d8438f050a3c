// Tools such as pg_repack exchange the files of two tables by editing pg_class, and leave their
// access methods as they are. Between a fusion table and another one, both lose their rows.
#pragma once

namespace pgquorum::fusion::server {

// At pre-commit, since no hook sees such an edit. Raises if the transaction has made one.
void RefuseSwappedFiles();

}  // namespace pgquorum::fusion::server
