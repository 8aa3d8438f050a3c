// Connection strings, taken apart by libpq. Results are in the current memory context.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/pg_list.h"
}

#include <libpq-fe.h>

namespace pgquorum::remote {

bool IsValidConninfo(const char* conninfo);
// The options that the string or URI sets, as DefElem nodes with a string; NIL if it is invalid.
List* ParseConninfo(const char* conninfo);
// Null if it is not set.
const char* ConninfoValue(List* options, const char* keyword);
// In keyword form.
char* ConninfoOption(const char* keyword, const char* value);
char* FormatConninfo(List* options);

struct HostList {
  List* conninfos;  // one for each host, in order
  long timeout_ms;  // for each
};
// A string that libpq would refuse is returned whole, so that libpq says why.
HostList HostsOf(const char* conninfo);
// For a connection that is stuck at one address of its host name: a string for each other address.
List* OtherAddressesOf(PGconn* connection);

}  // namespace pgquorum::remote
