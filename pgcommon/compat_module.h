// The part of compat.h that every loadable library has once.
#pragma once

#include "pgcommon/pg.h"
#include "pgcommon/version.h"

#if PG_VERSION_NUM >= 180000
#define PGQUORUM_MAGIC_DATA \
  PG_MODULE_MAGIC_DATA(.name = "pgquorum", .version = ::pgquorum::kVersion)
#else
#define PGQUORUM_MAGIC_DATA PG_MODULE_MAGIC_DATA
#endif
