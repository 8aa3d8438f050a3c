// Gives a group's queries and indexes the value that a chunk stores as bytea.
#include "extension/sharding/codec.h"
#include "pgcommon/pg.h"

namespace pgquorum::sharding {

PGQUORUM_FUNCTION(pgquorum_stored_value) {
  if (PG_ARGISNULL(0)) {
    PG_RETURN_NULL();
  }
  FmgrInfo* self = fcinfo->flinfo;
  if (self->fn_extra == nullptr) {
    const Oid type = get_fn_expr_argtype(self, 1);
    if (get_typtype(type) != TYPTYPE_BASE) {
      Unsupported("only a value of a base type can be decoded", "Name the type of an extension.");
    }
    InContext(self->fn_mcxt,
              [&] { self->fn_extra = new (palloc(sizeof(ValueCodec))) ValueCodec(type); });
  }
  bytea* stored = PG_GETARG_BYTEA_PP(0);
  StringInfoData bytes;
  initStringInfo(&bytes);
  PutBytes(&bytes, {VARDATA_ANY(stored), VARSIZE_ANY_EXHDR(stored)});
  const Datum value = static_cast<ValueCodec*>(self->fn_extra)->Read(&bytes, &fcinfo->isnull);
  pfree(bytes.data);
  return value;
}

}  // namespace pgquorum::sharding
