// system.configuration_drift: asks the data nodes for their configurations when the view is read.
// extension/api/configuration.cpp polls until all have answered, so the task has no timer.
#include <map>

#include "bgworkers/consensus/compared_config.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/task.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

constexpr char kConfigRequest[] = "configuration";
constexpr int kSurveyTimeoutMs = 3000;

Result<drift::NodeConfig> ConfigOfAnswer(const Result<std::string>& answer) {
  if (!answer.ok()) {
    return answer.status().sqlstate() == "0A000"
               ? Status::Error("0A000", "it runs an older pgquorum")
               : answer.status();
  }
  std::optional<drift::NodeConfig> config = drift::DecodeNodeConfig(answer.value());
  return config ? Result<drift::NodeConfig>(std::move(*config))
                : Status::Error("0A000", "its answer is not understood");
}

// One survey at a time serves all readers that came before it began.
class ConfigSurvey final : public Task {
 public:
  failover::TimeNs Step(const NodeState& /*state*/, TaskHost& host) override {
    transport_ = &host.peer_transport();
    return failover::kNever;
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (request != kConfigRequest) {
      return std::nullopt;
    }
    // Without TLS there is no caller. A witness's machine may be trusted less.
    const failover::Member* member = state.cluster.FindMember(caller);
    if (member == nullptr || !member->data()) {
      return Status::Error("42501", "it tells its configuration only to a data node, over TLS");
    }
    const Result<drift::NodeConfig> config = ReadNodeConfig();
    return config.ok() ? Result<std::string>(drift::Encode(config.value())) : config.status();
  }

  // True when the findings are those of a survey that began at `since_ns` or later.
  bool Poll(const NodeState& state, uint64_t since_ns) {
    for (auto& [node, call] : asked_) {
      if (const Outcome answer = call.Take()) {
        Note(node, ConfigOfAnswer(*answer));
      }
    }
    std::erase_if(asked_, [](const auto& entry) { return !entry.second.open(); });
    if (asked_.empty() && began_ns_ != finished_ns_) {
      finished_ns_ = began_ns_;
      differences_ = drift::Compare(std::exchange(configs_, {}));
      for (auto& [node, why] : std::exchange(failures_, {})) {
        differences_.push_back({"unknown", "", node, 0, why, drift::Reader::kMonitor});
      }
    }
    if (finished_ns_ < since_ns && asked_.empty() && transport_ != nullptr) {
      Begin(state);
    }
    return finished_ns_ >= since_ns;
  }

  const std::vector<drift::Difference>& differences() const { return differences_; }

 private:
  void Begin(const NodeState& state) {
    began_ns_ = shmem::BootTimeNs();
    for (const auto& [id, member] : state.cluster.members()) {
      if (!member.data()) {
        continue;
      }
      if (id == state.self) {
        Note(member.info.name, ReadNodeConfig());
      } else if (state.FreshReport(id) == nullptr) {
        failures_[member.info.name] = "it is down or cut off";
      } else {
        asked_[member.info.name].Ask(*transport_, id, kConfigRequest, kSurveyTimeoutMs);
      }
    }
  }

  void Note(const std::string& node, Result<drift::NodeConfig> config) {
    if (config.ok()) {
      configs_[node] = std::move(config).value();
    } else {
      failures_[node] = config.status().message();
    }
  }

  transport::Transport* transport_ = nullptr;
  // Of the survey under way, by node.
  uint64_t began_ns_ = 0;
  std::map<std::string, PeerQuestion> asked_;
  std::map<std::string, drift::NodeConfig> configs_;
  std::map<std::string, std::string> failures_;
  // Of the last one that is complete: when it began, and what it found.
  uint64_t finished_ns_ = 0;
  std::vector<drift::Difference> differences_;
};

// A single row with a null means: ask again.
void DriftRows(const FunctionCall& call, const NodeState& state, shared::RowWriter& rows) {
  ConfigSurvey& survey = TaskOf<ConfigSurvey>();
  if (!survey.Poll(state, static_cast<uint64_t>(call.Integer("since").value_or(0)))) {
    rows.Null();
    rows.EndRow();
    return;
  }
  for (const drift::Difference& side : survey.differences()) {
    const bool readable = static_cast<int64_t>(side.reader) <= call.Integer("reader").value_or(0);
    rows.Text(side.kind);
    rows.TextOrNull(side.name);
    rows.Text(side.node);
    if (side.variant == 0) {
      rows.Null();
    } else {
      rows.Number(side.variant);
    }
    if (!readable) {
      rows.Text("<insufficient privilege>");
    } else if (side.value) {
      rows.Text(*side.value);
    } else {
      rows.Null();
    }
    rows.EndRow();
  }
}

const RegisteredTask<ConfigSurvey> kConfigSurvey;
const RegisteredView kDriftView("configuration_survey", DriftRows);

}  // namespace
}  // namespace pgquorum::consensus
