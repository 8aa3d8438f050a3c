#include "cluster/identity/timelines.h"

#include <algorithm>
#include <utility>

#include "cluster/identity/text_record.h"

namespace pgquorum::identity {

namespace {

constexpr uint32_t kTimelinesVersion = 1;
constexpr std::pair<const char*, uint32_t Timelines::*> kTimelinesFields[] = {
    {"judged", &Timelines::judged},
    {"ordered", &Timelines::ordered},
    {"foreign", &Timelines::foreign},
};

}  // namespace

Origin Timelines::Judge(const LastLife& life) {
  const uint32_t before = std::exchange(judged, life.newest);
  const bool unexplained = before != 0 && life.newest > std::max(before, life.marked) &&
                           life.newest != ordered && foreign == 0;
  const bool wrote = life.wrote_on == life.newest;
  if (!unexplained || (life.standby_signal && !wrote)) {
    return Origin::kAccountedFor;
  }
  foreign = life.newest;
  return wrote ? Origin::kByHand : Origin::kDoubtful;
}

void Timelines::Order(uint32_t timeline) {
  ordered = timeline;
  foreign = 0;
}

std::string Timelines::Format() const {
  TextRecord record("timelines", kTimelinesVersion);
  for (const auto& [key, field] : kTimelinesFields) {
    record.SetNumber(key, this->*field);
  }
  if (readable != 0) {
    record.SetNumber("readable", readable);
  }
  return record.Format();
}

Result<Timelines> Timelines::Parse(std::string_view text) {
  Result<TextRecord> record = TextRecord::Parse(text, "timelines", kTimelinesVersion);
  if (!record.ok()) {
    return record.status();
  }
  Timelines timelines;
  for (const auto& [key, field] : kTimelinesFields) {
    Result<uint64_t> number = record.value().GetNumber(key);
    if (!number.ok()) {
      return number.status();
    }
    if (number.value() > UINT32_MAX) {
      return Status::Error("XX001", "timeline out of range");
    }
    timelines.*field = static_cast<uint32_t>(number.value());
  }
  const Result<uint64_t> readable = record.value().GetNumber("readable");  // optional
  timelines.readable = readable.ok() ? static_cast<uint32_t>(readable.value()) : 0;
  return timelines;
}

}  // namespace pgquorum::identity

#include "base/pure.h"
