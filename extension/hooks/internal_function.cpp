#include "extension/hooks/internal_function.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "utils/catcache.h"
#include "utils/syscache.h"
}

#include "pgcommon/ask.h"

namespace pgquorum::hooks {

Oid FindInternalFunction(const char* name, int arguments) {
  const Oid schema = get_namespace_oid("pgquorum_internal", true);
  Oid found = InvalidOid;
  CatCList* candidates = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
  for (int i = 0; i < candidates->n_members; ++i) {
    const auto* row = reinterpret_cast<Form_pg_proc>(GETSTRUCT(&candidates->members[i]->tuple));
    found = row->pronamespace == schema && row->pronargs == arguments ? row->oid : found;
  }
  ReleaseSysCacheList(candidates);
  return OidIsValid(found) && pg::IsInstalled() ? found : InvalidOid;
}

}  // namespace pgquorum::hooks
