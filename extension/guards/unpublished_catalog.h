// Keeps the extension's tables out of PostgreSQL's publications, as the system catalogs are. FOR
// ALL TABLES would send them, with a site's identity and passwords.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

struct LogicalDecodingContext;

namespace pgquorum::guards::unpublished_catalog {

// From pg_get_publication_tables(), by which subscribers learn what to copy.
void HideTables(Query* query);
// From what pgoutput sends.
void HideChanges(LogicalDecodingContext* context);

}  // namespace pgquorum::guards::unpublished_catalog
