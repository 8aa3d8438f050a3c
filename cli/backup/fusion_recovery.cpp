#include "cli/backup/fusion_recovery.h"

#include <random>

#include "cachefusion/service/archive_recovery.h"
#include "cli/common/console.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

Status MoveFile(const fs::path& from, const fs::path& to) {
  std::error_code error;
  fs::rename(from, to, error);
  if (error == std::errc::cross_device_link && fs::copy_file(from, to, error)) {
    const Result<std::unique_ptr<File>> file = PosixFileSystem().Open(to, OpenMode::kReadWrite);
    return file.ok() ? file.value()->Sync() : file.status();
  }
  return error ? SystemError("could not move " + from.string() + ": " + error.message())
               : Status::Ok();
}

// Returns the cut of the pages.
Result<fusion::ClusterCut> MoveStagedPages(const RecoveryPlace& place) {
  const fs::path staged = place.data / fusion::kStagedDirectory;
  const Result<std::string> bytes = identity::ReadFile(staged / fusion::kStagedCutName);
  const auto base = bytes.ok() ? fusion::DecodeShipment(bytes.value()) : bytes.status();
  if (!base.ok() || !std::holds_alternative<fusion::ClusterCut>(base.value())) {
    return Status::Error("XX001", "the backup lacks its fusion tables")
        .WithDetail(base.status().message());
  }
  const Result<std::vector<std::string>> names = PosixFileSystem().List(staged);
  Status status = names.ok() ? identity::MakeDirectory(place.fusion_storage) : names.status();
  for (std::size_t i = 0; status.ok() && i < names.value().size(); ++i) {
    const std::string& name = names.value()[i];
    status = name == fusion::kStagedCutName ? status
                                            : MoveFile(staged / name, place.fusion_storage / name);
  }
  status = status.ok() ? identity::SyncDirectory(place.fusion_storage) : status;
  RemoveQuietly(staged, true);
  return status.ok() ? Result<fusion::ClusterCut>(std::get<fusion::ClusterCut>(base.value()))
                     : status;
}

Status ReplayShipments(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                       fusion::ArchiveRecovery& recovery, const ProgressSink& progress) {
  const Result<backup::Catalog> catalog = repository.ReadCatalog();
  if (!catalog.ok()) {
    return catalog.status();
  }
  const auto reached = [&] { return recovery.reached().lsn == plan.fusion_cut.value(); };
  backup::RecordReader reader([&](const backup::WalRecord& record) {
    const auto shipment = fusion::DecodeShipment(reached() || !record.is_noop() ? "" : record.data);
    return shipment.ok() ? recovery.Apply(shipment.value()) : shipment.status();
  });
  const backup::Lsn first = archive::SegmentStart(plan.backup.start, catalog.value().segment_size);
  backup::Lsn at = first;
  for (const std::string& name : catalog.value().Segments(first, plan.backup.wal_end)) {
    progress("replaying fusion redo",
             static_cast<uint32_t>((std::min(at, plan.fusion_cut) - first) * 100 /
                                   (plan.fusion_cut - first)));
    const Result<std::string> segment = repository.ReadWalFile(catalog.value(), name);
    if (Status read = segment.ok() ? reader.Read(segment.value(), at) : segment.status();
        !read.ok() || reached()) {
      return read;
    }
    at = at + catalog.value().segment_size;
  }
  return Status::Error("XX001", "the archive ends before the cut of the fusion tables");
}

}  // namespace

Status DecodeCut(const backup::WalRecord& record, backup::WalEvent& event) {
  const Result<fusion::Shipment> shipment =
      fusion::DecodeShipment(record.is_noop() ? record.data : "");
  if (const auto* cut =
          shipment.ok() ? std::get_if<fusion::ClusterCut>(&shipment.value()) : nullptr) {
    event.kind = backup::WalEvent::Kind::kFusionCut;
    event.time_us = cut->unix_us;
    event.cut = backup::Lsn(cut->lsn);
    event.chain = backup::Lsn(cut->chain);
  }
  return shipment.status();
}

Status RecoverFusion(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                     const RecoveryPlace& place, AuxiliaryServer& server,
                     const ProgressSink& progress) {
  // A joining node uses its cluster's storage.
  if (place.standby) {
    RemoveQuietly(place.data / fusion::kStagedDirectory, true);
    return Status::Ok();
  }
  const Result<ControlData> control = ReadControlData(server.installation(), place.data);
  const Result<fusion::ClusterCut> base = control.ok() ? MoveStagedPages(place) : control.status();
  if (!base.ok()) {
    return base.status();
  }
  fusion::ArchiveRecovery recovery({PosixFileSystem(), place.fusion_storage}, base.value());
  Status status = ReplayShipments(repository, plan, recovery, progress);
  if (status.ok()) {
    std::random_device random;
    status = recovery.Finish({std::uniform_int_distribution<uint64_t>(1)(random),
                              control.value().system_identifier, plan.fusion_cut.value(),
                              control.value().timeline});
  }
  // It names the origin's storage. The server writes it anew.
  status = status.ok() ? identity::RemoveFileDurably(place.data / "pgquorum_fusion") : status;
  server.UseFusionStorage(place.fusion_storage);
  status = status.ok() ? server.Start({}, {}, Status::Ok) : status;
  return status.ok() ? server.Stop() : status;
}

}  // namespace pgquorum::cli
