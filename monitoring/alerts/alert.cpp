#include "monitoring/alerts/alert.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "monitoring/alerts/channel.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

constexpr uint8_t kAlertFormat = 1;

template <typename Enum>
Enum ReadEnum(ByteReader& in, Enum last) {
  const auto value = static_cast<Enum>(in.U8());
  if (value > last) {
    in.Fail();
  }
  return value;
}

}  // namespace

const char* ToString(State state) {
  return std::array{"pending", "firing", "resolved", "notice", "test"}.at(
      static_cast<std::size_t>(state));
}

const char* ToString(Stage stage) {
  return std::array{"none",   "queued",  "sending",  "sent",
                    "failed", "dropped", "silenced", "no channel"}
      .at(static_cast<std::size_t>(stage));
}

Phase Delivery::Current() const {
  const bool ending =
      !(*this)[Phase::kFiring].open() && (*this)[Phase::kResolved].stage != Stage::kNone;
  return ending ? Phase::kResolved : Phase::kFiring;
}

bool Delivery::OnlyReminds() const {
  return reminder > 0 && (*this)[Phase::kFiring].reached;
}

int64_t Alert::ChangedUs() const {
  if (state == State::kPending) {
    return began_us;
  }
  return state == State::kResolved ? resolved_us : fired_us;
}

std::size_t Alert::OpenNotifications() const {
  std::size_t open = 0;
  for (const Delivery& delivery : deliveries) {
    for (const Progress& progress : delivery.phases) {
      open += progress.open() ? 1 : 0;
    }
  }
  return open;
}

void Alert::Announce(Phase phase) {
  for (Delivery& delivery : deliveries) {
    delivery[phase].stage = Stage::kQueued;
  }
}

std::string IdText(uint64_t id) {
  std::string text;
  for (int shift = 60; shift >= 0; shift -= 4) {
    text += "0123456789abcdef"[(id >> shift) & 15];
  }
  return text;
}

std::string Encode(const Alert& alert) {
  ByteWriter out;
  out.U8(kAlertFormat);
  out.U64(alert.id);
  out.U8(static_cast<uint8_t>(alert.severity));
  out.U8(static_cast<uint8_t>(alert.state));
  out.Bool(alert.without_quorum);
  for (const int64_t time : {alert.began_us, alert.fired_us, alert.resolved_us}) {
    out.I64(time);
  }
  for (const std::string* text :
       {&alert.rule, &alert.subject, &alert.value, &alert.observer, &alert.error}) {
    out.Bytes(*text);
  }
  out.U32(static_cast<uint32_t>(alert.deliveries.size()));
  for (const Delivery& delivery : alert.deliveries) {
    out.Bytes(delivery.target);
    out.U32(delivery.claim);
    for (const Progress& progress : delivery.phases) {
      out.U8(static_cast<uint8_t>(progress.stage));
      out.U8(progress.attempts);
      out.Bool(progress.reached);
    }
  }
  // Release 0.2.0 ignores what follows.
  if (std::ranges::any_of(alert.deliveries, [](const Delivery& one) {
        return one.reminder != 0 || one.retry_after_s != 0;
      })) {
    for (const Delivery& delivery : alert.deliveries) {
      out.U32(delivery.reminder);
      out.U16(delivery.retry_after_s);
    }
  }
  return std::move(out).Take();
}

std::optional<Alert> DecodeAlert(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t format = in.U8();
  Alert alert;
  alert.id = in.U64();
  alert.severity = ReadEnum(in, Severity::kCritical);
  alert.state = ReadEnum(in, State::kTest);
  alert.without_quorum = in.Bool();
  for (int64_t* time : {&alert.began_us, &alert.fired_us, &alert.resolved_us}) {
    *time = in.I64();
  }
  for (std::string* text :
       {&alert.rule, &alert.subject, &alert.value, &alert.observer, &alert.error}) {
    *text = in.Bytes(kMaxValueBytes);
  }
  alert.deliveries.resize(in.Count(kMaxTargets, 14));
  for (Delivery& delivery : alert.deliveries) {
    delivery.target = in.Bytes(kMaxTargetBytes);
    delivery.claim = in.U32();
    for (Progress& progress : delivery.phases) {
      progress.stage = ReadEnum(in, Stage::kNoChannel);
      progress.attempts = in.U8();
      progress.reached = in.Bool();
    }
  }
  if (in.remaining() > 0) {
    for (Delivery& delivery : alert.deliveries) {
      delivery.reminder = in.U32();
      delivery.retry_after_s = in.U16();
    }
  }
  return format == kAlertFormat && in.ok() ? std::optional(std::move(alert)) : std::nullopt;
}

std::string Encode(const Alerts& alerts) {
  ByteWriter body;
  for (const auto& [id, alert] : alerts) {
    body.Bytes(Encode(alert));
  }
  ByteWriter out;
  out.U32(Crc32c(body.data()));
  out.Raw(body.data());
  return std::move(out).Take();
}

std::optional<Alerts> DecodeAlerts(std::string_view bytes) {
  ByteReader in(bytes);
  const uint32_t checksum = in.U32();
  if (!in.ok() || checksum != Crc32c(bytes.substr(sizeof(checksum)))) {
    return std::nullopt;
  }
  Alerts alerts;
  while (in.remaining() > 0) {
    const std::optional<Alert> alert = DecodeAlert(in.Bytes(in.remaining()));
    if (!alert) {
      return std::nullopt;
    }
    alerts.emplace(alert->id, *alert);
  }
  return alerts;
}

}  // namespace pgquorum::alerts
