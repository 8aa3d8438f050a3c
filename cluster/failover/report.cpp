#include "cluster/failover/report.h"

#include <type_traits>
#include <utility>

#include "cluster/failover/codec.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr uint8_t kReportVersion = 1;

template <typename T>
std::string EncodeMessage(const T& message) {
  ByteWriter out;
  out.U8(kReportVersion);
  codec::Write(out, message);
  return std::move(out).Take();
}

// Messages may grow at their end within a version: what follows the known fields is ignored.
void ReadAppended(ByteReader&, auto&) {}
void ReadAppended(ByteReader& in, NodeReport& report) {
  if (!in.ok() || in.Finished()) {
    return;
  }
  codec::Read(in, report.whole);
  codec::Read(in, report.pending_restart);
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.feature_level);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.readiness);
    codec::Read(in, report.parameters);
    codec::Read(in, report.addresses);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.gossip);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.recovery_point);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.saw_writer);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.logins.emplace());
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.received_record);
    codec::Read(in, report.backlog);
  }
  if (in.ok() && !in.Finished()) {
    codec::Read(in, report.was_read);
  }
}

template <typename T>
Result<T> DecodeMessage(std::string_view bytes, const char* what) {
  ByteReader in(bytes);
  uint8_t version = in.U8();
  if (in.ok() && version != kReportVersion) {
    return Status::Error("0A000", std::string(what) + " has an unknown version")
        .WithDetail("version " + std::to_string(version));
  }
  T message;
  codec::Read(in, message);
  ReadAppended(in, message);
  if (!in.ok()) {
    return Status::Error("22P03", std::string(what) + " is malformed");
  }
  return message;
}

}  // namespace

const char* ToString(PgState state) {
  static const char* const kNames[] = {"down",      "starting", "standby",
                                       "promoting", "primary",  "stopping"};
  return kNames[static_cast<std::size_t>(state)];
}

const char* ToString(Repair repair) {
  static const char* const kNames[] = {"none", "needs rewind", "needs re-clone", "running",
                                       "quarantined"};
  return kNames[static_cast<std::size_t>(repair)];
}

std::string Encode(const NodeReport& report) {
  ByteWriter appended;
  codec::Write(appended, report.whole);
  codec::Write(appended, report.pending_restart);
  if (report.feature_level != 0) {
    codec::Write(appended, report.feature_level);
    codec::Write(appended, report.readiness);
    codec::Write(appended, report.parameters);
    codec::Write(appended, report.addresses);
    codec::Write(appended, report.gossip);
    codec::Write(appended, report.recovery_point);
    codec::Write(appended, report.saw_writer);
    if (report.logins) {
      codec::Write(appended, *report.logins);
      codec::Write(appended, report.received_record);
      codec::Write(appended, report.backlog);
      // Without this flag, a report has the bytes of release 0.3.0. A further field needs the flag
      // before it, set or not.
      if (report.was_read) {
        codec::Write(appended, report.was_read);
      }
    }
  }
  return EncodeMessage(report) + std::move(appended).Take();
}
std::string Encode(const LeaseRequest& request) {
  return EncodeMessage(request);
}
std::string Encode(const LeaseGrant& grant) {
  return EncodeMessage(grant);
}

Result<NodeReport> DecodeNodeReport(std::string_view bytes) {
  return DecodeMessage<NodeReport>(bytes, "node report");
}
Result<LeaseRequest> DecodeLeaseRequest(std::string_view bytes) {
  return DecodeMessage<LeaseRequest>(bytes, "lease request");
}
Result<LeaseGrant> DecodeLeaseGrant(std::string_view bytes) {
  return DecodeMessage<LeaseGrant>(bytes, "lease grant");
}

bool Accept(PeerView& peer, NodeReport report, TimeNs now) {
  if (peer.report && peer.report->worker == report.worker &&
      report.sequence <= peer.report->sequence) {
    return false;
  }
  peer.report = std::move(report);
  peer.received_at = now;
  peer.reset_at = 0;
  return true;
}

}  // namespace pgquorum::failover
