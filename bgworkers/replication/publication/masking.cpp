// SQL functions of publications: keyed hashes, and rows that are published once more.
#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "common/hmac.h"
#include "common/sha2.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
}

#include "bgworkers/replication/publication/publication_rows.h"
#include "bgworkers/replication/signed_message.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/capabilities.h"

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_EXPORT void _PG_init(void) {
  pgquorum::capabilities::RequireFromCore(pgquorum::capabilities::Capability::kMultimaster);
}

namespace pgquorum::replication::publication {

namespace {

// The table is one of the catalogue to decoders (user_catalog_table): this reads it in a backend
// and in a walsender, there as of the position in the log.
bytea* KeyOfPublication(Oid publication) {
  Oid table = get_relname_relid("published_key", get_namespace_oid("pgquorum_internal", false));
  Relation keys = table_open(table, AccessShareLock);
  ScanKeyData wanted;
  ScanKeyInit(&wanted, get_attnum(table, "publication"), BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(publication));
  SysScanDesc scan = systable_beginscan(keys, InvalidOid, false, nullptr, 1, &wanted);
  HeapTuple row = systable_getnext(scan);
  bool is_null = true;
  Datum value = HeapTupleIsValid(row)
                    ? heap_getattr(row, get_attnum(table, "key"), RelationGetDescr(keys), &is_null)
                    : Datum(0);
  bytea* key = is_null ? nullptr : DatumGetByteaPCopy(value);
  systable_endscan(scan);
  table_close(keys, AccessShareLock);
  if (key == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                    errmsg("publication %u has no key for hashes", publication)));
  }
  return key;
}

void Hash(const bytea* key, const text* value, uint8* out) {
  pg_hmac_ctx* hmac = pg_hmac_create(PG_SHA256);
  if (hmac == nullptr ||
      pg_hmac_init(hmac, reinterpret_cast<const uint8*>(VARDATA_ANY(key)), VARSIZE_ANY_EXHDR(key)) <
          0 ||
      pg_hmac_update(hmac, reinterpret_cast<const uint8*>(VARDATA_ANY(value)),
                     VARSIZE_ANY_EXHDR(value)) < 0 ||
      pg_hmac_final(hmac, out, PG_SHA256_DIGEST_LENGTH) < 0) {
    ereport(ERROR, (errcode(ERRCODE_INTERNAL_ERROR),
                    errmsg("could not make a keyed hash: %s", pg_hmac_error(hmac))));
  }
  pg_hmac_free(hmac);
}

}  // namespace

HeapTuple RowOfMessage(const char* message, Size size, RowMessage* head) {
  if (size < sizeof(*head) + SizeofHeapTupleHeader) {
    return nullptr;
  }
  memcpy(head, message, sizeof(*head));
  Size length = size - sizeof(*head);
  auto* row = static_cast<HeapTuple>(palloc0(HEAPTUPLESIZE + length));
  row->t_len = static_cast<uint32>(length);
  row->t_tableOid = head->table;
  ItemPointerSetInvalid(&row->t_self);
  row->t_data = reinterpret_cast<HeapTupleHeader>(reinterpret_cast<char*>(row) + HEAPTUPLESIZE);
  memcpy(row->t_data, message + sizeof(*head), length);
  return row;
}

}  // namespace pgquorum::replication::publication

// HMAC-SHA256 of a text with the key of a publication, in hexadecimal digits.
PGQUORUM_FUNCTION(pgquorum_keyed_hash) {
  using namespace pgquorum::replication::publication;
  uint8 hash[PG_SHA256_DIGEST_LENGTH];
  Hash(KeyOfPublication(PG_GETARG_OID(1)), PG_GETARG_TEXT_PP(0), hash);
  auto* result = static_cast<text*>(palloc(VARHDRSZ + 2 * sizeof(hash)));
  SET_VARSIZE(result, VARHDRSZ + 2 * sizeof(hash));
  hex_encode(reinterpret_cast<const char*>(hash), sizeof(hash), VARDATA(result));
  PG_RETURN_TEXT_P(result);
}

// Writes a row to the log for the subscriber behind a slot.
PGQUORUM_FUNCTION(pgquorum_publish_row) {
  using namespace pgquorum::replication::publication;
  RowMessage head = {};
  namestrcpy(&head.slot, NameStr(*PG_GETARG_NAME(0)));
  head.table = PG_GETARG_OID(1);
  HeapTupleHeader row = PG_GETARG_HEAPTUPLEHEADER(2);
  Size length = HeapTupleHeaderGetDatumLength(row);
  auto* message = static_cast<char*>(palloc(sizeof(head) + length));
  memcpy(message, &head, sizeof(head));
  memcpy(message + sizeof(head), row, length);
  pgquorum::replication::LogSignedMessage(kRowPrefix, message, sizeof(head) + length);
  pfree(message);
  PG_RETURN_VOID();
}
