#include "extension/fusion/instance/primary_calls.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "extension/fusion/instance/member.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_stats.h"

namespace pgquorum::fusion::server {
namespace {

Result<ReservedValues> AskPrimary(const CallArguments& arguments, std::string_view body = {}) {
  const Result<std::string> reply = Client().CallPrimary(arguments, body);
  return reply.ok() ? DecodeCallReply(reply.value()) : reply.status();
}

std::string NewCallId(uint64_t primary = 0) {
  ByteWriter out;
  out.U64(Member().self.incarnation.value());
  out.U64(static_cast<uint64_t>(compat::MyProcNumber()));
  out.U64(++Member().service.waits);
  out.U64(primary);
  return std::move(out).Take();
}

}  // namespace

Result<ReservedValues> ReserveAtPrimary(uint32_t database, uint32_t sequence, uint32_t count) {
  Result<ReservedValues> values =
      AskPrimary({kReserveValues, database, sequence, count | kWithoutWaiting});
  if (values.ok() && values.value().count == 0) {
    return Status::Error("RX321", "the primary has reserved no value");
  }
  return values;
}

Result<uint64_t> IdentifyPrimary() {
  const Result<ReservedValues> reply = AskPrimary({kIdentify, 0, 0, 0});
  return reply.ok() ? Result<uint64_t>(static_cast<uint64_t>(reply.value().first)) : reply.status();
}

Status SetValueAtPrimary(uint32_t database, uint32_t sequence, int64_t value, bool called) {
  const Result<uint64_t> primary = IdentifyPrimary();
  if (!primary.ok()) {
    return primary.status();
  }
  const Status status = AskPrimary({kSetValue, database, uint64_t{called} << 32 | sequence,
                                    static_cast<uint64_t>(value)},
                                   NewCallId(primary.value()))
                            .status();
  const bool unanswered =
      !status.ok() && (status.sqlstate() == "RX303" || status.sqlstate() == "0A000");
  return unanswered ? SetValueInDoubt(status.message()) : status;
}

Status PrepareNotifyAtPrimary(uint32_t database, std::string_view batch) {
  constexpr std::size_t kPartBytes = kMaxCallBodyBytes - sizeof(CallId);
  Status status = Status::Ok();
  for (std::size_t offset = 0; status.ok() && offset < batch.size(); offset += kPartBytes) {
    const NotifyStep step =
        offset + kPartBytes < batch.size() ? NotifyStep::kPart : NotifyStep::kPrepare;
    status = AskPrimary({kNotify, database, static_cast<uint64_t>(step), offset},
                        NewCallId().append(batch.substr(offset, kPartBytes)))
                 .status();
  }
  return status;
}

Status EndNotifyAtPrimary(uint32_t database, bool commit) {
  const NotifyStep step = commit ? NotifyStep::kCommit : NotifyStep::kAbort;
  const std::string id = NewCallId();
  for (;;) {
    const Result<std::string> reply =
        Client().CallPrimary({kNotify, database, static_cast<uint64_t>(step), 0}, id);
    if (reply.ok()) {
      return DecodeCallReply(reply.value()).status();
    }
    if (!commit || ProcDiePending != 0 ||
        (reply.status().sqlstate() != "RX303" && QueryCancelPending == 0)) {
      return reply.status();
    }
    QueryCancelPending = false;
  }
}

// On a standby, only fusion tables have such counts.
void SendRowCounts(Service& service) {
  if (!RecoveryInProgress() || !service.peers().CatalogOwner()) {
    return;
  }
  const auto capped = [](int64_t count) {
    return static_cast<uint64_t>(std::clamp<int64_t>(count, 0, UINT32_MAX));
  };
  compat::ScannedCounts scanned;
  compat::ScanRowCounts(compat::AfterScan::kZero, SIZE_MAX, scanned);
  for (const caches::TableCounts& counts : scanned.tables) {
    service.TellPrimary({kCountRows, uint64_t{counts.database} << 32 | counts.table,
                         capped(counts.dead) << 32 | capped(counts.inserted),
                         capped(counts.changed)});
  }
}

}  // namespace pgquorum::fusion::server
