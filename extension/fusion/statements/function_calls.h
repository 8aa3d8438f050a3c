// Functions that may meet a fusion table where no other hook sees it.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::fusion::server {

bool WatchesFunction(Oid function);
void DivertFileReader(FmgrInfo* function);

}  // namespace pgquorum::fusion::server
