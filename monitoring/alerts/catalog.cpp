#include "monitoring/alerts/catalog.h"

#include <algorithm>
#include <charconv>

#include "base/pure.h"

namespace pgquorum::alerts {

bool Catalog::Changed(const failover::RecordStore& records, const std::string& space) {
  std::pair<std::size_t, uint64_t> now;
  for (const auto& [key, record] : records.InSpace(space)) {
    now = {now.first + 1, std::max(now.second, record.version)};
  }
  return std::exchange(seen_[space], now) != now;
}

void Catalog::Refresh(const failover::RecordStore& records) {
  const auto reload = [&](const char* space, auto& container, const auto& add) {
    if (Changed(records, space)) {
      container.clear();
      for (const auto& [key, record] : records.InSpace(space)) {
        add(key, record.value);
      }
    }
  };
  reload(kRuleSpace, rules, [this](const std::string& name, const std::string& bytes) {
    if (std::optional<Rule> rule = DecodeRule(name, bytes)) {
      rules.emplace(name, std::move(*rule));
    }
  });
  reload(kChannelSpace, channels, [this](const std::string& name, const std::string& bytes) {
    if (std::optional<Channel> channel = DecodeChannel(name, bytes)) {
      channels.emplace(name, std::move(*channel));
    }
  });
  reload(kSilenceSpace, silences, [this](const std::string& /*key*/, const std::string& bytes) {
    if (std::optional<Silence> silence = DecodeSilence(bytes)) {
      silences.push_back(std::move(*silence));
    }
  });
  reload(kAlertSpace, alerts, [this](const std::string& /*key*/, const std::string& bytes) {
    if (std::optional<Alert> alert = DecodeAlert(bytes)) {
      const uint64_t id = alert->id;
      alerts.emplace(id, std::move(*alert));
    }
  });
  uint64_t node = 0;
  if (const failover::Record* record = records.Find(kSenderSpace, kSenderKey)) {
    std::from_chars(record->value.data(), record->value.data() + record->value.size(), node);
  }
  sender = NodeId(node);
}

const Channel* Catalog::ChannelOf(const std::string& target) const {
  auto found = channels.find(target);
  if (found == channels.end()) {
    found = channels.find(target.substr(0, target.find(':')));
  }
  return found == channels.end() ? nullptr : &found->second;
}

bool Catalog::IsSilenced(const AlertKey& key, int64_t unix_us) const {
  return std::any_of(silences.begin(), silences.end(), [&](const Silence& silence) {
    return silence.Covers(key.first, key.second, unix_us);
  });
}

failover::PutRecord Replace(const failover::RecordStore& records, const std::string& space,
                            const std::string& key, std::string value) {
  const failover::Record* current = records.Find(space, key);
  return {space, key, std::move(value), current == nullptr ? 0 : current->version, std::nullopt};
}

}  // namespace pgquorum::alerts
