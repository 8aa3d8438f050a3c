// The short forms of `node init` and `cluster join`: the first prepares a machine, and the second
// finds the node's addresses and gets a token by itself.
#include <array>
#include <cstdlib>
#include <memory>

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cli/common/nodes.h"
#include "cli/common/server.h"
#include "cli/setup/setup_directories.h"
#include "cli/grammar/verb_grammar.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

constexpr char kPreparedKind[] = "prepared";

// Beside the data directory, which a base backup wants empty.
fs::path PreparedFile(const std::string& data) {
  return Absolute(data).string() + ".pgquorum-prepared";
}

Status CheckCanPrepare(const InitOptions& options) {
  if (!identity::IsClusterName(options.cluster)) {
    return InvalidArgument("\"" + options.cluster + "\" is not a valid cluster name");
  }
  SetupOptions without_addresses = options;
  without_addresses.listen = "localhost:1";
  without_addresses.raft = "localhost:2";
  const Result<SetupPlan> plan = PlanSetup(without_addresses);
  Status usable = plan.ok() ? CheckDirectories(plan.value()) : plan.status();
  if (usable.ok() && plan.value().adopting) {
    return InvalidArgument("data directory " + plan.value().data.string() + " is not empty")
        .WithHint("Give --listen and --raft to make it the first node of a cluster.");
  }
  if (!usable.ok() || options.dry_run) {
    return usable;
  }
  return Exists(plan.value().data)
             ? Status::Ok()
             : EnsurePrivateDirectory(plan.value().data, plan.value().account.uid,
                                      plan.value().account.gid);
}

Status PrepareNode(const InitOptions& options) {
  Status status = CheckCanPrepare(options);
  if (status.ok() && !options.dry_run) {
    identity::TextRecord record(kPreparedKind, 1);
    record.Set("node", options.node_id);
    record.Set("cluster", options.cluster);
    status = WriteFile(PreparedFile(options.data), record.Format(), 0644);
  }
  if (status.ok()) {
    Say("node " + options.node_id + (options.dry_run ? " can be" : " is") +
        " prepared for cluster " + options.cluster +
        "; join with: pgquorum cluster join --node-id " + options.node_id +
        " --cluster-address HOST:RAFTPORT");
    Say("to create a new cluster instead, repeat this command with --listen and --raft");
  }
  return status;
}

// The cluster that `node init` has prepared the directory for; empty if it has not.
Result<std::string> PreparedCluster(const JoinOptions& options) {
  const fs::path file = PreparedFile(options.data);
  if (!Exists(file)) {
    return std::string();
  }
  const Result<std::string> text = identity::ReadFile(file, identity::kMaxRecordBytes);
  const auto record =
      text.ok() ? identity::TextRecord::Parse(text.value(), kPreparedKind, 1) : text.status();
  if (!record.ok()) {
    return record.status().WithHint("Remove " + file.string() + ".");
  }
  if (const std::string node = record.value().GetOr("node", ""); node != options.node_id) {
    return InvalidArgument("the directory is prepared for node " + node + ", not " +
                           options.node_id)
        .WithHint("Run pgquorum node init again, or remove " + file.string() + ".");
  }
  return record.value().GetOr("cluster", "");
}

// The address of this machine from which the routing table reaches `peer`. Sends nothing.
Result<std::string> OwnAddressToward(const identity::Endpoint& peer) {
  addrinfo wanted{};
  wanted.ai_socktype = SOCK_DGRAM;
  addrinfo* found = nullptr;
  if (getaddrinfo(peer.host.c_str(), std::to_string(peer.port).c_str(), &wanted, &found) != 0) {
    found = nullptr;
  }
  const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> owner(found, &freeaddrinfo);
  for (const addrinfo* to = found; to != nullptr; to = to->ai_next) {
    sockaddr_storage own{};
    auto* address = reinterpret_cast<sockaddr*>(&own);
    socklen_t size = sizeof(own);
    std::array<char, NI_MAXHOST> host{};
    const int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const bool known =
        connect(fd, to->ai_addr, to->ai_addrlen) == 0 && getsockname(fd, address, &size) == 0 &&
        getnameinfo(address, size, host.data(), host.size(), nullptr, 0, NI_NUMERICHOST) == 0;
    close(fd);
    if (known) {
      return std::string(host.data());
    }
  }
  return InvalidArgument("this machine has no route to " + peer.host)
      .WithHint("Check --cluster-address, or give --listen and --raft.");
}

Status FillAddresses(JoinOptions& options, const identity::Endpoint& contact) {
  if (!options.listen.empty() && !options.raft.empty()) {
    return Status::Ok();
  }
  const auto given = identity::Endpoint::Parse(options.listen + options.raft);
  const Result<std::string> host = given.ok() ? given.value().host : OwnAddressToward(contact);
  if (!host.ok()) {
    return host.status();
  }
  const std::string raft = identity::Endpoint{host.value(), contact.port}.Format();
  const char* port = std::getenv("PGPORT");
  if (options.listen.empty()) {
    options.listen = raft.substr(0, raft.rfind(':') + 1) + (port == nullptr ? "5432" : port);
  }
  options.raft = options.raft.empty() ? raft : options.raft;
  Say("this node's addresses: --listen " + options.listen + " --raft " + options.raft);
  return Status::Ok();
}

Status FetchToken(JoinOptions& options, const ConnectionTarget& member,
                  const std::string& cluster) {
  Result<Connection> connection = ConnectTo(member);
  const Result<Rows> name =
      connection.ok() ? AskMember(connection.value(), "SELECT cluster_name FROM system.node_status")
                      : connection.status();
  if (!name.ok()) {
    return name.status().WithHint(
        "Without --token the command logs in to the member as a pgquorum_admin: set PGUSER and "
        "PGPORT or --url, or give a token of pgquorum cluster token.");
  }
  if (!cluster.empty() && name.value().Text(0, "cluster_name") != cluster) {
    return InvalidArgument("the node is prepared for cluster " + cluster +
                           ", but that member belongs to " + name.value().Text(0, "cluster_name"));
  }
  constexpr int kLifetimeSeconds = 600;
  Result<std::string> token = CreateToken({member, kLifetimeSeconds});
  options.token = token.ok() ? token.value() : "";
  return token.status();
}

Status JoinWithDefaults(JoinOptions options, bool has_token, const std::string& url) {
  const Result<identity::Endpoint> contact = identity::Endpoint::Parse(options.cluster_address);
  if (!contact.ok()) {
    return InvalidArgument("--cluster-address \"" + options.cluster_address +
                           "\" is not a valid HOST:PORT");
  }
  const Result<std::string> cluster = PreparedCluster(options);
  Status status = cluster.ok() ? FillAddresses(options, contact.value()) : cluster.status();
  if (status.ok() && !has_token) {
    ConnectionTarget member;
    member.url = url;
    member.host = url.empty() ? contact.value().host : "";
    status = FetchToken(options, member, cluster.value());
  }
  const fs::path prepared = PreparedFile(options.data);  // before the join changes directory
  status = status.ok() ? ClusterJoin(options) : status;
  if (status.ok()) {
    const AsRoot root;
    RemoveQuietly(prepared, true);
  }
  return status;
}

void RelaxJoin(CLI::App* join, Action& action) {
  const auto url = std::make_shared<std::string>();
  CLI::Option* token = join->get_option("--token")->required(false);
  join->add_option("--url", *url, "Where to get a token (default: the host of --cluster-address)")
      ->excludes(token);
  join->get_option("--listen")->required(false);
  join->get_option("--raft")->required(false);
  join->callback([url, token, &action] {
    action = [url, token] {
      return Finish(JoinWithDefaults(*Make<JoinOptions>(), token->count() > 0, *url));
    };
  });
}

void RelaxInit(CLI::App* init, Action& action) {
  CLI::Option* listen = init->get_option("--listen")->required(false);
  listen->needs(init->get_option("--raft")->required(false));
  for (CLI::Option* option : init->get_options()) {
    if (!option->get_required() && option != listen && !option->check_name("--help") &&
        !option->check_name("--dry-run") && !option->check_name("--bindir")) {
      option->needs(listen);  // preparing has no use for it
    }
  }
  init->callback([listen, &action] {
    action = [listen] {
      const InitOptions& options = *Make<InitOptions>();
      if (listen->count() == 0) {
        return Finish(PrepareNode(options));
      }
      const fs::path prepared = PreparedFile(options.data);
      const Status created = NodeInit(options);
      if (created.ok() && !options.dry_run) {
        const AsRoot root;
        RemoveQuietly(prepared, true);
      }
      return Finish(created);
    };
  });
}

}  // namespace

void AddSetupDefaults(CLI::App& app, Action& action) {
  CLI::App* node = app.get_subcommand("node");
  AddJoinVerb(node, action);
  RelaxInit(node->get_subcommand("init"), action);
  RelaxJoin(node->get_subcommand("join"), action);
  RelaxJoin(app.get_subcommand("cluster")->get_subcommand("join"), action);
}

}  // namespace pgquorum::cli
