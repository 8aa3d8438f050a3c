// What the cluster's records say about alerts, decoded.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "monitoring/alerts/alert.h"
#include "monitoring/alerts/channel.h"
#include "monitoring/alerts/rule.h"
#include "cluster/failover/records.h"

namespace pgquorum::alerts {

using failover::kMs;
using failover::NodeId;
using failover::TimeNs;

inline constexpr char kRuleSpace[] = "alert rule";
inline constexpr char kChannelSpace[] = "alert channel";
inline constexpr char kSilenceSpace[] = "alert silence";
inline constexpr char kAlertSpace[] = "alert";          // keys are IdText()
inline constexpr char kSenderSpace[] = "alert sender";  // one record: a node id in decimal
inline constexpr char kSenderKey[] = "node";

class Catalog {
 public:
  // Decodes the spaces that have changed since the last call.
  void Refresh(const failover::RecordStore& records);

  bool in_use() const { return !rules.empty() || !channels.empty() || !alerts.empty(); }
  // The target's own channel, or else its service's; null if there is neither.
  const Channel* ChannelOf(const std::string& target) const;
  bool IsSilenced(const AlertKey& key, int64_t unix_us) const;

  std::map<std::string, Rule> rules;
  std::map<std::string, Channel> channels;
  std::vector<Silence> silences;
  Alerts alerts;
  NodeId sender;

 private:
  bool Changed(const failover::RecordStore& records, const std::string& space);

  std::map<std::string, std::pair<std::size_t, uint64_t>> seen_;  // size and newest version
};

// Sets or, with an empty value, removes a record, unless it has changed since `records`.
failover::PutRecord Replace(const failover::RecordStore& records, const std::string& space,
                            const std::string& key, std::string value);

}  // namespace pgquorum::alerts

#include "base/pure.h"
