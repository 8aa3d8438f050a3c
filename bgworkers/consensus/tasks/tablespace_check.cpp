// Before CREATE TABLESPACE, the primary asks the other data nodes whether they can use the
// directory (extension/member/tablespace_guard.h).
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <deque>
#include <future>
#include <map>
#include <memory>
#include <system_error>

#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/task.h"
#include "raftlog/runtime/threads.h"

namespace pgquorum::consensus {
namespace {

// A request is this, the marker's name, and the directory's absolute path. The answer is one of the
// next two, or the problem.
constexpr std::string_view kDirectoryRequest = "tablespace ";
constexpr char kDirectoryUsable[] = "usable";
constexpr char kDirectoryPending[] = "pending";

constexpr failover::TimeNs kDirectoryPoll = 20 * failover::kMs;
constexpr int kDirectoryTimeoutMs = 5000;

// What replay needs: it sets the permissions, and creates a directory inside.
std::string JudgeDirectory(const std::string& location, const std::string& marker) {
  struct stat found = {};
  if (stat(location.c_str(), &found) != 0) {
    return errno == ENOENT ? "it does not exist" : std::generic_category().message(errno);
  }
  if (!S_ISDIR(found.st_mode)) {
    return "it is not a directory";
  }
  if (found.st_uid != geteuid()) {
    return "it does not belong to the server's user";
  }
  if (access(location.c_str(), W_OK) != 0 && errno == EROFS) {
    return "its file system is read-only";
  }
  if (access((location + "/" + marker).c_str(), F_OK) == 0) {
    return "it is the primary's own directory, so both would write the same files";
  }
  return kDirectoryUsable;
}

// A link may be reconnecting. An older release does not know the request.
bool IsWorthAskingAgain(const Status& failure, const NodeState& state, failover::NodeId node) {
  return failure.sqlstate() != "0A000" && state.FreshReport(node) != nullptr;
}

struct DirectoryCheck {
  std::string location;
  std::string request;
  failover::TimeNs deadline = 0;  // zero until it has begun
  std::map<failover::NodeId, PeerQuestion> asked;
  std::map<failover::NodeId, std::string> answers;  // empty: the node could not be asked
  Outcome outcome;
};

// A node that is away harms only itself, unless too few others remain.
Result<std::string> ConcludeCheck(const DirectoryCheck& check, const NodeState& state) {
  std::string problems;
  std::string unchecked;
  const auto append = [](std::string& list, const char* separator, const std::string& item) {
    list += (list.empty() ? "" : separator) + item;
  };
  int voters_margin = 0;
  for (const auto& [id, member] : state.cluster.members()) {
    if (!member.data()) {
      continue;
    }
    const auto answer = check.answers.find(id);
    const bool answered = answer != check.answers.end() && !answer->second.empty();
    if (answered && answer->second != kDirectoryUsable) {
      append(problems, " ", "On " + member.info.name + ", " + answer->second + ".");
    } else if (!answered && id != state.self) {
      append(unchecked, ", ", member.info.name);
    }
    voters_margin += !member.info.voting ? 0 : answered || id == state.self ? 1 : -1;
  }
  const std::string directory = "directory \"" + check.location + "\"";
  if (!problems.empty()) {
    return Status::Error("55000", directory + " would stop standbys")
        .WithDetail(problems)
        .WithHint(
            "Every data node needs a directory of its own at this path, owned by the server's "
            "user.");
  }
  if (voters_margin <= 0) {
    return Status::Error("55000", directory + " could not be checked on most data nodes")
        .WithDetail("These do not answer, or run an older pgquorum: " + unchecked + ".")
        .WithHint("Try again when they are running and upgraded.");
  }
  for (const auto& [id, node] : state.cluster.partner().nodes) {
    if (node.data) {
      append(unchecked, ", ", node.name + " of cluster " + state.cluster.partner().name);
    }
  }
  return unchecked;
}

class TablespaceCheck : public Task {
 public:
  // The request queue bounds them.
  void Add(const std::shared_ptr<DirectoryCheck>& check) {
    checks_.push_back(check);
    StepSoon();
  }

  // One check at a time.
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (checks_.empty()) {
      return failover::kNever;
    }
    const std::shared_ptr<DirectoryCheck> check = checks_.front().lock();
    if (check == nullptr || Advance(*check, state, host)) {
      checks_.pop_front();
    }
    return state.Now() + kDirectoryPoll;
  }

  // A file system that hangs must not stop Raft, so a thread looks, one at a time, and the primary
  // asks again.
  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    const std::size_t slash = request.find('/');
    if (!request.starts_with(kDirectoryRequest) || slash == std::string::npos) {
      return std::nullopt;
    }
    if (const Status allowed = CheckCallerHasData(state, caller); !allowed.ok()) {
      return allowed;
    }
    if (verdict_.valid() &&
        verdict_.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
      std::string verdict = verdict_.get();
      if (request == judged_) {
        return verdict;
      }
    }
    if (!verdict_.valid()) {
      judged_ = request;
      const std::size_t begin = kDirectoryRequest.size();
      std::packaged_task<std::string()> look(
          [location = request.substr(slash), marker = request.substr(begin, slash - begin)] {
            return JudgeDirectory(location, marker);
          });
      verdict_ = look.get_future();
      std::thread thread = raft::StartThread("tablespace", std::move(look));
      thread.detach();  // lint: allow(thread_detach) it may hang, and owns all that it uses
    }
    return std::string(kDirectoryPending);
  }

 private:
  // True when the check has its outcome.
  static bool Advance(DirectoryCheck& check, const NodeState& state, TaskHost& host) {
    if (check.deadline == 0) {
      check.deadline = state.Now() + kDirectoryTimeoutMs * failover::kMs;
    }
    bool complete = true;
    for (const auto& [id, member] : state.cluster.members()) {
      if (!member.data() || id == state.self || check.answers.contains(id)) {
        continue;
      }
      complete = false;
      PeerQuestion& question = check.asked[id];
      if (const Outcome answer = question.Take()) {
        if (answer->ok() ? answer->value() != kDirectoryPending
                         : !IsWorthAskingAgain(answer->status(), state, id)) {
          check.answers[id] = answer->ok() ? answer->value() : "";
        }
      } else if (!question.open()) {
        question.Ask(host.peer_transport(), id, check.request, kDirectoryTimeoutMs);
      }
    }
    if (complete || state.Now() >= check.deadline) {
      check.outcome = ConcludeCheck(check, state);
    }
    return check.outcome.has_value();
  }

  std::deque<std::weak_ptr<DirectoryCheck>> checks_;  // gone when the statement stops waiting
  std::string judged_;
  std::future<std::string> verdict_;
};

// Its result names the nodes that could not be asked.
Result<CommandPlan> CheckTablespace(const FunctionCall& call, const NodeState& /*state*/) {
  const auto check = std::make_shared<DirectoryCheck>();
  check->location = call.Text("location").value_or("");
  check->request =
      std::string(kDirectoryRequest) + call.Text("marker").value_or("") + check->location;
  TaskOf<TablespaceCheck>().Add(check);
  CommandPlan plan;
  plan.change.object = check->location;
  plan.completion = [check](const NodeState&) { return check->outcome; };
  return plan;
}

const RegisteredTask<TablespaceCheck> kTablespaceCheck;
const RegisteredCommand kCheckTablespace("check_tablespace", CheckTablespace);

}  // namespace
}  // namespace pgquorum::consensus
