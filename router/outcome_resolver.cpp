#include "router/outcome_resolver.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kAskAgainMs = 10;
constexpr int64_t kReconnectOutcomeLinkMs = 100;
constexpr int64_t kOutcomeLoginTimeoutMs = 5000;

}  // namespace

// A session of its own, because a scan would hold up heartbeats. It has one batch under way.
class OutcomeResolver::Link final : public ServerLink {
 public:
  Link(Platform& platform, const ControlLink& primary)
      : node_(primary.node().id),
        boot_id_(primary.status()->boot_id),
        opened_ms_(platform.NowMs()) {
    Open(platform, primary.node(), {.purpose = Purpose::kOutcome}, kControlDatabase);
  }

  bool Reaches(const ControlLink& primary) const {
    return node_ == primary.node().id && boot_id_ == primary.status()->boot_id;
  }
  void Ask(const std::vector<OutcomeQuestion>& questions) {
    asked_ = questions.size();
    Send(Frame(kControlMessage, OutcomeBody(OutcomeKind::kQuestions, Encode(questions))));
  }
  std::vector<Finding> TakeFindings() { return std::exchange(findings_, {}); }
  bool busy() const { return asked_ != 0; }
  bool authenticated() const { return authenticated_; }
  bool stuck(int64_t now_ms) const {
    return !authenticated_ && now_ms - opened_ms_ > kOutcomeLoginTimeoutMs;
  }
  // A server of release 0.2.0 does not know the purpose.
  bool refused() const { return refused_; }

 private:
  void OnMessage(const Message& message) override {
    if (message.type == 'E') {
      Fail(ErrorOf(message.body()));
    } else if (message.type == 'R') {
      authenticated_ = FieldReader(message.body()).Int32() == 0;
    } else if (message.type == kControlMessage) {
      auto findings =
          DecodeOutcomeBody<std::vector<Finding>>(OutcomeKind::kFindings, message.body());
      if (findings && findings->size() == asked_) {
        findings_ = std::move(*findings);
        asked_ = 0;
      }
    }
  }
  void OnLost(const Status& why) override { refused_ = why.sqlstate() == "08P01"; }

  uint64_t node_;
  uint64_t boot_id_;
  int64_t opened_ms_;
  std::size_t asked_ = 0;
  std::vector<Finding> findings_;
  bool authenticated_ = false;
  bool refused_ = false;
};

OutcomeResolver::OutcomeResolver(Platform& platform, ClusterView& view)
    : platform_(platform), view_(view) {}

OutcomeResolver::~OutcomeResolver() = default;

void OutcomeResolver::Ask(OutcomeReceiver& receiver, const CommitTracker& tracker,
                          Unanswered unanswered) {
  Case& added = cases_.emplace_back(Case{&receiver, tracker, std::move(unanswered),
                                         platform_.NowMs() + view_.topology().queue_timeout_ms});
  if (!tracker.question()) {
    added.outcome = tracker.Judge({}, added.unanswered);
  }
}

void OutcomeResolver::Withdraw(const OutcomeReceiver& receiver) {
  const auto is_its = [&receiver](const Case& open) { return open.receiver == &receiver; };
  cases_.remove_if(is_its);
  decided_.remove_if(is_its);
}

void OutcomeResolver::EndTurn() {
  if (cases_.empty() && link_ == nullptr) {
    return;
  }
  if (link_ != nullptr) {
    TakeFindings();
  }
  Deliver();
  const ControlLink* primary = view_.primary();
  if (primary != nullptr && !primary->status()) {
    primary = nullptr;
  }
  if (link_ != nullptr && !IsOfUse(*link_, primary)) {
    ask_ms_ = platform_.NowMs() + (link_->connected() ? 0 : kReconnectOutcomeLinkMs);
    link_.reset();
    for (Case& open : cases_) {
      open.asked_as.reset();
    }
  }
  if (cases_.empty() || primary == nullptr || platform_.NowMs() < ask_ms_) {
    return;
  }
  if (link_ == nullptr) {
    link_ = std::make_unique<Link>(platform_, *primary);
  } else if (link_->authenticated() && !link_->busy()) {
    SendQuestions();
  }
}

// One whose batch nobody awaits any more may be silent for good.
bool OutcomeResolver::IsOfUse(const Link& link, const ControlLink* primary) const {
  const auto awaits = [&link](const Case& open) { return open.asked_as || !link.busy(); };
  return link.connected() && !link.stuck(platform_.NowMs()) &&
         (primary == nullptr || link.Reaches(*primary)) &&
         std::any_of(cases_.begin(), cases_.end(), awaits);
}

void OutcomeResolver::SendQuestions() {
  std::vector<OutcomeQuestion> questions;
  for (Case& open : cases_) {
    if (const auto question = open.tracker.question();
        question && questions.size() < kMaxQuestions) {
      open.asked_as = questions.size();
      questions.push_back(*question);
    }
  }
  if (!questions.empty()) {
    link_->Ask(questions);
  }
}

void OutcomeResolver::TakeFindings() {
  const std::vector<Finding> findings = link_->TakeFindings();
  for (Case& open : cases_) {
    if (open.asked_as && !findings.empty()) {
      const Finding& finding = findings.at(*std::exchange(open.asked_as, std::nullopt));
      if (finding.kind == Finding::Kind::kLater) {
        ask_ms_ = platform_.NowMs() + kAskAgainMs;
      } else {
        open.outcome = open.tracker.Judge(finding, open.unanswered);
      }
    } else if (link_->refused() && !open.outcome) {
      open.outcome = Unproven("The primary runs an earlier release, which cannot tell.");
    }
  }
}

void OutcomeResolver::Deliver() {
  for (auto next = cases_.begin(); next != cases_.end();) {
    const auto open = next++;
    if (!open->outcome && platform_.NowMs() >= open->deadline_ms) {
      open->outcome = Unproven("No primary could tell within router_queue_timeout.");
    }
    if (open->outcome) {
      decided_.splice(decided_.end(), cases_, open);
    }
  }
  // A receiver may ask, or withdraw another.
  while (!decided_.empty()) {
    const Case decided = std::move(decided_.front());
    decided_.pop_front();
    decided.receiver->OnOutcome(*decided.outcome);
  }
}

}  // namespace pgquorum::router
