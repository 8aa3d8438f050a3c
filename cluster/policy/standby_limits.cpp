#include "cluster/policy/standby_limits.h"

#include <algorithm>
#include <limits>

#include "cluster/identity/text_record.h"

#include "base/pure.h"

namespace pgquorum::parameters {
namespace {

constexpr char kKind[] = "limits";
constexpr char kEarlier[] = "earlier_";

template <typename T>
bool ReadNumber(const identity::TextRecord& record, const std::string& key, T& value) {
  const Result<uint64_t> number = record.GetNumber(key);
  if (!number.ok() || number.value() > static_cast<uint64_t>(std::numeric_limits<T>::max())) {
    return false;
  }
  value = static_cast<T>(number.value());
  return true;
}

}  // namespace

Limits Highest(Limits a, const Limits& b) {
  for (std::size_t i = 0; i < a.size(); ++i) {
    a[i] = std::max(a[i], b[i]);
  }
  return a;
}

bool AnyBelow(const Limits& values, const Limits& required) {
  return Highest(values, required) != values;
}

Limits Attainable(Limits configured, const Limits& now) {
  for (std::size_t i = 0; i < configured.size(); ++i) {
    configured[i] = std::max(configured[i], std::min(kLimits[i].minimum, now[i]));
  }
  return configured;
}

Limits PrimaryLimits::Required(uint32_t checkpoint_timeline) const {
  return checkpoint_timeline < timeline ? Highest(current, earlier) : current;
}

PrimaryLimits PrimaryLimits::After(const Limits& limits, uint32_t from_timeline,
                                   uint32_t checkpoint_timeline) const {
  return limits == current ? *this
                           : PrimaryLimits{limits, from_timeline, Required(checkpoint_timeline)};
}

std::string PrimaryLimits::Format() const {
  identity::TextRecord record(kKind, 1);
  record.SetNumber("timeline", timeline);
  for (std::size_t i = 0; i < kLimits.size(); ++i) {
    record.SetNumber(kLimits[i].name, static_cast<uint64_t>(current[i]));
    record.SetNumber(std::string(kEarlier) + kLimits[i].name, static_cast<uint64_t>(earlier[i]));
  }
  return record.Format();
}

Result<PrimaryLimits> PrimaryLimits::Parse(std::string_view text) {
  const Result<identity::TextRecord> record = identity::TextRecord::Parse(text, kKind, 1);
  if (!record.ok()) {
    return record.status();
  }
  PrimaryLimits limits;
  bool ok = ReadNumber(record.value(), "timeline", limits.timeline);
  for (std::size_t i = 0; ok && i < kLimits.size(); ++i) {
    ok = ReadNumber(record.value(), kLimits[i].name, limits.current[i]) &&
         ReadNumber(record.value(), std::string(kEarlier) + kLimits[i].name, limits.earlier[i]);
  }
  if (!ok) {
    return Status::Error("XX001", "a limit is missing or out of range");
  }
  return limits;
}

}  // namespace pgquorum::parameters
