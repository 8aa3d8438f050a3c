// PostgreSQL's index access methods that fusion tables have, each with a counterpart of ours that
// takes its operator classes and storage parameters.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/amapi.h"
#include "utils/relcache.h"
}

namespace pgquorum::fusion::server {

struct IndexMethod {
  Oid builtin;
  const char* builtin_name;
  const char* name;
  amvalidate_function validate;  // the two share it, so it identifies the method of a routine
};

// Of a fusion index.
const IndexMethod* MethodOf(Relation index);
// By our name, or by our row of pg_am; null for any other.
const IndexMethod* FindFusionMethod(const char* name);
const IndexMethod* FindFusionMethod(Oid method);
// By our row of pg_am or the built-in one; null if fusion tables lack the method.
const IndexMethod* FindCounterpart(Oid method);
// Raises if the extension in this database is too old to have it.
Oid FusionMethodOid(const IndexMethod& method);

// While `run` runs, this process's copies of our rows of pg_am bear the built-in names.
void WithBuiltinMethodNames(void (*run)(void*), void* argument);

// In percent.
unsigned FillFactorOf(Relation index);
// `parameters`: as pg_class.reloptions.
void WarnOfIgnoredIndexParameters(Datum parameters);

template <amoptions_function Builtin>
bytea* ParseIndexParameters(Datum parameters, bool validate) {
  bytea* parsed = Builtin(parameters, validate);
  if (validate) {
    WarnOfIgnoredIndexParameters(parameters);
  }
  return parsed;
}

}  // namespace pgquorum::fusion::server
