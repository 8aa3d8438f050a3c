// ON UPDATE CASCADE for a row that was written while another site changed the value that it
// references. Only sites that had the row before that change can tell the new value. So the site
// that wrote the row updates it, in a transaction of its own that is replicated like a user's.
#pragma once

#include "multimaster/clock/hlc.h"

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// The row's version of `written` references a value (HashOfReference) that the parent with
// `parent_key` had until the transaction `renamed`.
void NoteRenamedParent(Oid table, bytea* key, const Stamp& written, int64_t reference,
                       const bytea* parent_key, const Stamp& renamed);

// Updates those rows whose parents this worker's peer has changed. Outside of transactions only.
void FollowRenamedParents();

}  // namespace pgquorum::replication::server
