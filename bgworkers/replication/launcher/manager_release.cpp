#include "bgworkers/replication/launcher/manager_release.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "replication/slot.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/send/spool_place.h"
#include "bgworkers/replication/send/spool_state.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMaxDeparted = 256;

}  // namespace

// Without the extension nobody is in a group, and nobody will come back for a slot.
void ReleaseSlots() {
  const bool installed = BeginWorkOnExtension();
  const char* owned =
      installed ? " AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site r"
                  " WHERE s.slot_name IN (pg_catalog.format('pgquorum_%s_%s', d.oid, r.site_id),"
                  " pg_catalog.format('pgquorum_decoder_%s', d.oid)))"
                : "";
  RunRepeated(
      psprintf(
          "SELECT CASE WHEN s.active_pid IS NULL"
          " THEN pg_catalog.pg_drop_replication_slot(s.slot_name)::text"
          " ELSE pg_catalog.pg_terminate_backend(s.active_pid)::text END"
          " FROM pg_catalog.pg_replication_slots s JOIN pg_catalog.pg_database d"
          " ON d.datname = s.database AND d.datname = pg_catalog.current_database()"
          " WHERE s.plugin = 'pgquorum_replication'"
          " AND s.slot_name ~ pg_catalog.format('^pgquorum_(%%1$s_\\d+|decoder_%%1$s)$', d.oid)%s",
          owned),
      false, 0);
  bool alone = !installed || Holds("NOT EXISTS (SELECT FROM pgquorum_internal.replication_group)");
  if (alone) {
    RunRepeated(psprintf("SELECT pg_catalog.pg_replication_origin_drop(roname)"
                         " FROM pg_catalog.pg_replication_origin"
                         " WHERE roname ~ '^pgquorum_%u_\\d+$'",
                         MyDatabaseId),
                false, 0);
  }
  uint16_t departed[kMaxDeparted];
  int departed_count = 0;
  if (installed) {
    RunRepeated("SELECT site_id FROM pgquorum_internal.departed_site WHERE awaited_site_ids = '{}'",
                true, kMaxDeparted);
    for (uint64_t i = 0; i < SPI_processed; ++i) {
      bool is_null = false;
      departed[departed_count++] = static_cast<uint16_t>(
          DatumGetInt32(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &is_null)));
    }
  }
  char decoder[NAMEDATALEN];
  DecoderSlotName(decoder);
  bool needed = SearchNamedReplicationSlot(decoder, true) != nullptr ||
                (installed && Holds("EXISTS (SELECT FROM pgquorum_internal.replication_site)"
                                    " OR EXISTS (SELECT FROM pgquorum_internal.departed_site"
                                    " WHERE awaited_site_ids <> '{}')"));
  EndWork();
  for (int i = 0; i < departed_count; ++i) {
    RemoveSpool(departed[i]);
  }
  if (!needed) {
    RemoveSpools();  // nobody will start a worker before this process looks again
    PublishSpoolState({});
  }
}

}  // namespace pgquorum::replication::server
