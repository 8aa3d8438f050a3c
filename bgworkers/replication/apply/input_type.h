// The type by whose input function a value of another site is read.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_attribute.h"
}

namespace pgquorum::replication::server {

struct InputType {
  Oid type;
  int32 modifier;
};

// The column's own, unless that is a domain with a NOT VALID constraint, which stored values may
// violate.
InputType InputTypeOf(const FormData_pg_attribute& column);

}  // namespace pgquorum::replication::server
