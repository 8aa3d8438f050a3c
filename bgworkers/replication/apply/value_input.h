// The function by which a value of another site is read.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "fmgr.h"
}

namespace pgquorum::replication::server {

struct ValueInput {
  FmgrInfo function;
  Oid parameter;

  Datum Read(char* text, int32 modifier) {
    return InputFunctionCall(&function, text, parameter, modifier);
  }
};

// The type's own, unless it has a domain with a NOT VALID constraint in it. Stored values may
// violate that, so such a domain is not checked. Raises.
ValueInput InputOf(Oid type);

}  // namespace pgquorum::replication::server
