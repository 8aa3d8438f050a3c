#include "cluster/failover/commands.h"

#include <algorithm>
#include <array>
#include <type_traits>

#include "cluster/failover/codec.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// An encoded command: format version, tag, fields.
constexpr uint8_t kVersion = 1;

// Tags are stored in the Raft log: never change or reuse one.
constexpr uint8_t Tag(std::type_identity<CreateCluster>) {
  return 0;
}
constexpr uint8_t Tag(std::type_identity<IssueToken>) {
  return 1;
}
constexpr uint8_t Tag(std::type_identity<AddMember>) {
  return 2;
}
constexpr uint8_t Tag(std::type_identity<UpdateMember>) {
  return 3;
}
constexpr uint8_t Tag(std::type_identity<SetMemberState>) {
  return 4;
}
constexpr uint8_t Tag(std::type_identity<ForgetMember>) {
  return 5;
}
constexpr uint8_t Tag(std::type_identity<Revoke>) {
  return 6;
}
constexpr uint8_t Tag(std::type_identity<FetchTail>) {
  return 7;
}
constexpr uint8_t Tag(std::type_identity<Appoint>) {
  return 8;
}
constexpr uint8_t Tag(std::type_identity<Resume>) {
  return 9;
}
constexpr uint8_t Tag(std::type_identity<Settle>) {
  return 10;
}
constexpr uint8_t Tag(std::type_identity<ChangeRule>) {
  return 11;
}
constexpr uint8_t Tag(std::type_identity<RequestFailover>) {
  return 12;
}
constexpr uint8_t Tag(std::type_identity<BeginDrain>) {
  return 13;
}
constexpr uint8_t Tag(std::type_identity<FinishRequest>) {
  return 14;
}
constexpr uint8_t Tag(std::type_identity<SetSetting>) {
  return 15;
}
constexpr uint8_t Tag(std::type_identity<ForceQuorum>) {
  return 16;
}
constexpr uint8_t Tag(std::type_identity<AllowRepair>) {
  return 17;
}
constexpr uint8_t Tag(std::type_identity<PutRecord>) {
  return 18;
}
constexpr uint8_t Tag(std::type_identity<Audited>) {
  return 19;
}
constexpr uint8_t Tag(std::type_identity<SetVoting>) {
  return 20;
}
constexpr uint8_t Tag(std::type_identity<CreateStandbyCluster>) {
  return 21;
}
constexpr uint8_t Tag(std::type_identity<SetPartner>) {
  return 22;
}
constexpr uint8_t Tag(std::type_identity<ChangePair>) {
  return 23;
}
constexpr uint8_t Tag(std::type_identity<BeginHandover>) {
  return 24;
}
constexpr uint8_t Tag(std::type_identity<FollowPartner>) {
  return 25;
}

// The tag of each alternative of Command, by its index.
constexpr auto kTags = []<typename... T>(std::type_identity<std::variant<T...>>) {
  return std::array{Tag(std::type_identity<T>())...};
}(std::type_identity<Command>());
static_assert(std::ranges::all_of(kTags,
                                  [](uint8_t tag) { return std::ranges::count(kTags, tag) == 1; }),
              "two commands have the same tag");

template <std::size_t I = 0>
bool ReadAlternative(ByteReader& in, uint8_t tag, Command& command) {
  if constexpr (I < std::variant_size_v<Command>) {
    if (tag == kTags[I]) {
      codec::Read(in, command.emplace<I>());
      return true;
    }
    return ReadAlternative<I + 1>(in, tag, command);
  } else {
    return false;
  }
}

std::string List(const std::vector<NodeId>& nodes) {
  std::string text = "{";
  for (NodeId node : nodes) {
    text += (text.size() > 1 ? "," : "") + std::to_string(node.value());
  }
  return text + "}";
}

struct CommandPrinter {
  std::string operator()(const CreateCluster& c) const {
    return "create " + c.name + " first " + c.first.name + " t" + IdText(c.timeline);
  }
  std::string operator()(const IssueToken&) const { return "issue token"; }
  std::string operator()(const AddMember& c) const { return "add member " + c.info.name; }
  std::string operator()(const UpdateMember& c) const { return "update member " + IdText(c.node); }
  std::string operator()(const SetMemberState& c) const {
    return "member " + IdText(c.node) + " state " + std::to_string(static_cast<int>(c.state));
  }
  std::string operator()(const ForgetMember& c) const { return "forget member " + IdText(c.node); }
  std::string operator()(const Revoke& c) const {
    return "revoke " + ToString(c.current) + " because " + ToString(c.reason) +
           (c.accept_loss ? " accepting loss" : "");
  }
  std::string operator()(const FetchTail& c) const {
    if (!c.node) {
      return "call off the fetch for " + ToString(c.epoch);
    }
    return "fetch tail for " + ToString(c.epoch) + ": " + IdText(c.node) + " from " +
           IdText(c.source) + " until " + ToString(c.until);
  }
  std::string operator()(const Appoint& c) const {
    return "appoint " + ToString(c.epoch) + ": " + IdText(c.node) + " at " + ToString(c.position) +
           " V=" + List(c.voters) + " n=" + std::to_string(c.n);
  }
  std::string operator()(const Resume& c) const {
    return "resume " + ToString(c.epoch) + ": " + IdText(c.node) + " boot " + IdText(c.boot);
  }
  std::string operator()(const Settle& c) const {
    return "settle " + ToString(c.epoch) + " t" + IdText(c.timeline);
  }
  std::string operator()(const ChangeRule& c) const {
    return "rule " + ToString(c.epoch) + "." + std::to_string(c.version) + ": V=" + List(c.voters) +
           " n=" + std::to_string(c.n) + " S=" + List(c.sync) + " g=" + std::to_string(c.g) +
           (c.confirmed ? " confirmed" : "");
  }
  std::string operator()(const RequestFailover& c) const {
    return std::string(c.kind == RequestKind::kSwitchover ? "switchover" : "force failover") +
           " to " + IdText(c.target);
  }
  std::string operator()(const BeginDrain& c) const { return "drain for " + IdText(c.target); }
  std::string operator()(const FinishRequest& c) const { return "finish request: " + c.detail; }
  std::string operator()(const SetSetting& c) const {
    return "set " + c.key + " = " + Settings::Shown(c.key, c.value);
  }
  std::string operator()(const PutRecord& c) const { return "put " + c.space + " " + c.key; }
  std::string operator()(const Audited& c) const { return "audited " + c.event.action; }
  std::string operator()(const SetVoting& c) const {
    return "make " + IdText(c.node) + (c.voting ? " a follower" : " an observer");
  }
  std::string operator()(const AllowRepair& c) const {
    return "allow repair in place of " + IdText(c.node);
  }
  std::string operator()(const CreateStandbyCluster& c) const {
    return "create standby cluster " + c.cluster.name + " of " + c.partner.name;
  }
  std::string operator()(const SetPartner& c) const {
    return "partner " + c.partner.name + " with " + std::to_string(c.partner.nodes.size()) +
           " nodes";
  }
  std::string operator()(const ChangePair& c) const {
    return "pair " + std::to_string(c.next.version) + ": " + ToString(c.next.role) + " in term " +
           std::to_string(c.next.term) + (c.next.switching ? ", switching" : "") +
           (c.next.failure.empty() ? "" : "; the last switchover failed: " + c.next.failure);
  }
  std::string operator()(const BeginHandover&) const { return "drain for the other cluster"; }
  std::string operator()(const FollowPartner& c) const {
    return "follow the other cluster's " + IdText(MirrorId(c.node)) + " boot " + IdText(c.boot);
  }
  std::string operator()(const ForceQuorum& c) const {
    return "force quorum, survivors " + List(c.survivors);
  }
};

}  // namespace

const char* ToString(Reason reason) {
  switch (reason) {
    case Reason::kNone:
      return "none";
    case Reason::kHeartbeatsMissed:
      return "heartbeats missed";
    case Reason::kPostmasterGone:
      return "postmaster gone";
    case Reason::kListenerDead:
      return "listener does not answer";
    case Reason::kWalNotWritable:
      return "WAL not writable";
    case Reason::kStepDown:
      return "step down wished";
    case Reason::kSwitchover:
      return "switchover";
    case Reason::kForced:
      return "forced";
    case Reason::kAppointmentStuck:
      return "appointment stuck";
    case Reason::kForceQuorum:
      return "force quorum";
    case Reason::kRegionLost:
      return "region lost";
  }
  return "unknown";
}

std::string Encode(const Command& command) {
  ByteWriter out;
  out.U8(kVersion);
  out.U8(kTags[command.index()]);
  std::visit([&out](const auto& c) { codec::Write(out, c); }, command);
  return std::move(out).Take();
}

Result<Command> DecodeCommand(std::string_view bytes) {
  ByteReader in(bytes);
  uint8_t version = in.U8();
  uint8_t tag = in.U8();
  if (in.ok() && version != kVersion) {
    return Status::Error("0A000", "command has an unknown version")
        .WithDetail("version " + std::to_string(version));
  }
  Command command;
  if (in.ok() && !ReadAlternative(in, tag, command)) {
    return Status::Error("0A000", "command is unknown to this version")
        .WithDetail("command " + std::to_string(tag));
  }
  if (!in.Finished()) {
    return Status::Error("22P03", "command is malformed");
  }
  return command;
}

std::string ToString(const Command& command) {
  return std::visit(CommandPrinter{}, command);
}

Epoch RevokedEpochOf(std::string_view entry) {
  Result<Command> command = DecodeCommand(entry);
  if (!command.ok()) {
    return Epoch();
  }
  if (const auto* revoke = std::get_if<Revoke>(&command.value())) {
    return Epoch{revoke->current.number + 1, revoke->current.generation};
  }
  if (const auto* force = std::get_if<ForceQuorum>(&command.value())) {
    return Epoch{force->current.number + 1, force->generation};
  }
  return Epoch();
}

}  // namespace pgquorum::failover
