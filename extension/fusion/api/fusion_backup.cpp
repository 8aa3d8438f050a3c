// SQL area "fusion": system.fusion_backup() and its progress.
#include "extension/fusion/engine/backup.h"

#include "pgcommon/rows.h"
#include "extension/fusion/instance/redo_shipper.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::api {
namespace {

using fusion::server::BackupPhase;

const char* NameOf(BackupPhase phase) {
  switch (phase) {
    case BackupPhase::kStarting:
      return "starting";
    case BackupPhase::kData:
      return "copying the data directory";
    case BackupPhase::kStorage:
      return "copying the storage";
    case BackupPhase::kRedo:
      return "copying redo";
  }
  return "";
}

}  // namespace
}  // namespace pgquorum::api

// fusion_backup(directory text)
PGQUORUM_FUNCTION(pgquorum_fusion_backup) {
  ReturnSetInfo* rows = pgquorum::api::BeginRows(fcinfo);
  pgquorum::fusion::server::BackupResult made =
      pgquorum::fusion::server::MakeBackup(text_to_cstring(PG_GETARG_TEXT_PP(0)));
  pgquorum::api::Row row;
  row.Lsn(made.position);
  row.Long(made.bytes);
  row.Long(made.pages);
  row.PutInto(rows);
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_fusion_stage) {
  pgquorum::fusion::server::StageStorage();
  PG_RETURN_NULL();
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_cut) {
  pgquorum::fusion::server::AwaitCut();
  PG_RETURN_NULL();
}

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_backup_progress) {
  ReturnSetInfo* rows = pgquorum::api::BeginRows(fcinfo);
  const pgquorum::fusion::server::SharedMemory* memory = pgquorum::fusion::server::Memory();
  if (memory == nullptr || memory->backup.pid.load() == 0) {
    return 0;
  }
  const pgquorum::fusion::server::BackupProgress& backup = memory->backup;
  pgquorum::api::Row row;
  row.Int(backup.pid.load());
  row.Text(pgquorum::api::NameOf(backup.phase.load()));
  row.Time(backup.begun_at.load());
  for (uint64_t count : {backup.data.bytes.load(), backup.data.total_bytes.load(),
                         backup.storage.bytes.load(), backup.storage.total_bytes.load(),
                         backup.storage.pages.load(), backup.storage.redo_bytes.load()}) {
    row.Long(count);
  }
  row.PutInto(rows);
  return 0;
}
