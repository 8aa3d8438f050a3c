#include "monitoring/alerts/job.h"

#include "base/bytes.h"

#include "base/pure.h"

namespace pgquorum::alerts {

std::string Encode(const Job& job) {
  ByteWriter out;
  out.Bytes(job.channel.name);
  out.Bytes(Encode(job.channel));
  out.Bytes(Encode(job.alert));
  out.U32(job.claim);
  out.Bool(job.phase == Phase::kResolved);
  out.U32(job.reminder);
  out.I64(job.started_us);
  for (const std::string* text : {&job.target, &job.cluster, &job.condition, &job.message}) {
    out.Bytes(*text);
  }
  return std::move(out).Take();
}

std::optional<Job> DecodeJob(std::string_view bytes) {
  ByteReader in(bytes);
  const std::string channel_name(in.Bytes(kMaxTargetBytes));
  const std::optional<Channel> channel = DecodeChannel(channel_name, in.Bytes(kMaxJobBytes));
  const std::optional<Alert> alert = DecodeAlert(in.Bytes(kMaxJobBytes));
  if (!channel || !alert) {
    return std::nullopt;
  }
  Job job;
  job.channel = *channel;
  job.alert = *alert;
  job.claim = in.U32();
  job.phase = in.Bool() ? Phase::kResolved : Phase::kFiring;
  job.reminder = in.U32();
  job.started_us = in.I64();
  for (std::string* text : {&job.target, &job.cluster, &job.condition, &job.message}) {
    *text = in.Bytes(kMaxJobBytes);
  }
  return in.Finished() ? std::optional(std::move(job)) : std::nullopt;
}

}  // namespace pgquorum::alerts
