#include "backup/records.h"

#include <algorithm>
#include <array>
#include <tuple>

#include "backup/text.h"
#include "base/crc32c.h"
#include "cluster/failover/codec.h"

#include "base/pure.h"

namespace pgquorum::failover::codec {

template <>
inline constexpr uint8_t kLargest<backup::BackupKind> = 2;
template <>
inline constexpr uint8_t kLargest<backup::JobKind> = 4;
template <>
inline constexpr uint8_t kLargest<backup::JobState> = 4;
template <>
inline constexpr uint8_t kLargest<backup::WorkOrder::Action> = 4;

}  // namespace pgquorum::failover::codec

namespace pgquorum::backup {

using failover::codec::Is;

auto Tie(Is<Repository> auto& v) {
  return std::tie(v.id, v.location, v.stanza, v.encrypted);
}
auto Tie(Is<RepositoryChange> auto& v) {
  return std::tie(v.repository, v.refusal);
}
auto Tie(Is<BackupSet> auto& v) {
  return std::tie(v.label, v.kind, v.parent, v.job, v.timeline, v.start, v.stop, v.started_us,
                  v.finished_us, v.verified_us, v.database_bytes, v.stored_bytes, v.wal_end,
                  v.wal_open);
}
auto Tie(Is<Job> auto& v) {
  return std::tie(v.id, v.repository, v.kind, v.state, v.requested_by, v.attempts, v.node, v.boot,
                  v.queued_us, v.started_us, v.finished_us, v.backup, v.error);
}
auto Tie(Is<RestorePoint> auto& v) {
  return std::tie(v.lsn, v.created_us, v.pinned);
}
auto Tie(Is<RetentionPolicy> auto& v) {
  return std::tie(v.daily, v.weekly, v.monthly, v.yearly, v.pitr_window_us, v.pinned);
}
auto Tie(Is<PrimaryLink> auto& v) {
  return std::tie(v.host, v.port, v.postgres_port, v.data_directory, v.own_key, v.own_certificate,
                  v.peer_certificate);
}
auto Tie(Is<WorkOrder> auto& v) {
  return std::tie(v.action, v.repository, v.data_directory, v.state_directory, v.scratch_directory,
                  v.conninfo, v.report_file, v.segment_size, v.timeline, v.compression_level,
                  v.workers, v.bytes_per_second, v.retention, v.job, v.target, v.link, v.fusion);
}
auto Tie(Is<ClusterDescription> auto& v) {
  return std::tie(v.settings, v.records, v.cluster_id, v.pins, v.partner_id);
}
// Fields that an earlier release lacks. They are left out while they have their defaults.
auto Appended(Is<Repository> auto& v) {
  return std::tie(v.second_location, v.second_encrypted);
}
auto Appended(Is<RepositoryChange> auto& v) {
  return Appended(v.repository);
}
auto Appended(Is<WorkOrder> auto& v) {
  return std::tuple_cat(std::tie(v.stall_timeout_us, v.description, v.described_since),
                        Appended(v.repository));
}
auto Tie(Is<WorkReport> auto& v) {
  return std::tie(v.phase, v.percent, v.error, v.sqlstate, v.result, v.listed, v.backups,
                  v.recovered_to);
}
auto Appended(Is<WorkReport> auto& v) {
  return std::tie(v.unchanged_until_us);
}

namespace {

constexpr uint8_t kFormatVersion = 1;

template <typename T>
std::optional<T> ReadRecord(const failover::RecordStore& records, const char* key) {
  const failover::Record* record = records.Find(kConfigSpace, key);
  return record == nullptr ? std::nullopt : Decode<T>(record->value);
}

}  // namespace

template <typename T>
std::string Encode(const T& value) {
  ByteWriter out;
  out.U8(kFormatVersion);
  failover::codec::Write(out, value);
  if constexpr (requires { Appended(value); }) {
    if (const T defaults = T(); Appended(value) != Appended(defaults)) {
      std::apply([&](const auto&... field) { (failover::codec::Write(out, field), ...); },
                 Appended(value));
    }
  }
  return std::move(out).Take();
}

template <typename T>
std::optional<T> Decode(std::string_view bytes) {
  ByteReader in(bytes);
  const bool known = in.U8() == kFormatVersion;
  T value;
  failover::codec::Read(in, value);
  if constexpr (requires { Appended(value); }) {
    if (in.remaining() > 0) {
      std::apply([&](auto&... field) { (failover::codec::Read(in, field), ...); }, Appended(value));
    }
  }
  return known && in.ok() ? std::optional(std::move(value)) : std::nullopt;
}

template std::string Encode(const Repository&);
template std::string Encode(const RepositoryChange&);
template std::string Encode(const BackupSet&);
template std::string Encode(const Job&);
template std::string Encode(const RestorePoint&);
template std::string Encode(const WorkOrder&);
template std::string Encode(const WorkReport&);
template std::optional<Repository> Decode(std::string_view);
template std::optional<RepositoryChange> Decode(std::string_view);
template std::optional<BackupSet> Decode(std::string_view);
template std::optional<Job> Decode(std::string_view);
template std::optional<RestorePoint> Decode(std::string_view);
template std::optional<WorkOrder> Decode(std::string_view);
template std::optional<WorkReport> Decode(std::string_view);

std::string SealDescription(const ClusterDescription& description) {
  const std::string body = Encode(description);
  ByteWriter out;
  out.U32(Crc32c(body));
  out.Raw(body);
  return std::move(out).Take();
}

std::optional<ClusterDescription> UnsealDescription(std::string_view bytes) {
  ByteReader in(bytes);
  const uint32_t crc = in.U32();
  const std::string_view body = in.Raw(in.remaining());
  return crc == Crc32c(body) ? Decode<ClusterDescription>(body) : std::nullopt;
}

std::optional<Repository> ReadRepository(const failover::RecordStore& records) {
  return ReadRecord<Repository>(records, kRepositoryKey);
}

BackupState::BackupState(const failover::RecordStore& records)
    : change(ReadRecord<RepositoryChange>(records, kChangeKey)),
      repository(ReadRepository(records)),
      progress(archive::ReadProgress(records)) {
  for (const auto& [key, record] : records.InSpace(kJobSpace)) {
    if (const std::optional<Job> job = Decode<Job>(record.value)) {
      jobs.emplace(job->id, *job);
    }
  }
  const failover::Record* chain = records.Find(kConfigSpace, kFusionChainKey);
  const Lsn fusion_since = ParseLsn(chain != nullptr ? chain->value : "").value_or(Lsn());
  // Labels sort by time.
  for (const auto& [label, record] : records.InSpace(kSetSpace)) {
    if (std::optional<BackupSet> backup = Decode<BackupSet>(record.value)) {
      if (progress) {
        FollowArchive(*progress, *backup);
      }
      backup->EndAtFusionGap(fusion_since);
      backups.push_back(std::move(*backup));
    }
  }
  for (const auto& [name, record] : records.InSpace(kPointSpace)) {
    if (const std::optional<RestorePoint> point = Decode<RestorePoint>(record.value)) {
      points.emplace(name, *point);
    }
  }
}

bool BackupState::CanRecoverLatest() const {
  return std::ranges::any_of(backups, &BackupSet::wal_open);
}

bool BackupState::IsPassedTestRestore(const Job& job) const {
  return job.kind == JobKind::kTestRestore && job.state == JobState::kSucceeded && repository &&
         job.repository == repository->id;
}

const Job* BackupState::LastTestRestore() const {
  const Job* last = nullptr;
  for (const auto& [id, job] : jobs) {
    if (IsPassedTestRestore(job)) {
      last = &job;
    }
  }
  return last;
}

Job BackupState::NewJob(JobKind kind, std::string requested_by, int64_t now_us) const {
  Job job;
  job.id = jobs.empty() ? 1 : jobs.rbegin()->first + 1;
  job.repository = repository ? repository->id : 0;
  job.kind = kind;
  job.requested_by = std::move(requested_by);
  job.queued_us = now_us;
  return job;
}

failover::PutRecord Replace(const failover::RecordStore& records, const char* space,
                            const std::string& key, std::string value) {
  const failover::Record* stored = records.Find(space, key);
  return {space, key, std::move(value), stored == nullptr ? 0 : stored->version, std::nullopt};
}

failover::PutRecord StoreJob(const failover::RecordStore& records, const Job& job) {
  return Replace(records, kJobSpace, std::to_string(job.id), Encode(job));
}

const char* NameOf(JobKind kind) {
  constexpr std::array kNames = {"full", "differential", "incremental", "verify standard",
                                 "verify restore"};
  return kNames.at(static_cast<std::size_t>(kind));
}

const char* NameOf(JobState state) {
  constexpr std::array kNames = {"queued", "running", "succeeded", "failed", "cancelled"};
  return kNames.at(static_cast<std::size_t>(state));
}

}  // namespace pgquorum::backup
