// pgquorum sandbox up: a cluster made by the same verbs that an administrator uses, one child
// process each, so that it is also a test of them.
#include <array>
#include <cstdlib>
#include <functional>

#include <sys/stat.h>
#include <unistd.h>

#include "base/runtime/listeners.h"
#include "cli/common/await.h"
#include "cli/config/config_file.h"
#include "cli/common/console.h"
#include "cli/sandbox/sandbox.h"
#include "cli/common/sql.h"
#include "base/storage/files.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

using std::chrono::milliseconds;

constexpr int kMaxNodes = 16;
constexpr char kTrustLocal[] = "local all all trust";
constexpr char kTrustNetwork[] = "host all all samenet trust";
// sockaddr_un holds 107 characters, of which "/.s.PGSQL.65535" needs 15.
constexpr std::size_t kMaxSocketDirectory = 90;

Status CheckOptions(const SandboxUpOptions& options) {
  if (options.nodes < 1 || options.nodes > kMaxNodes) {
    return InvalidArgument("a sandbox has 1 to " + std::to_string(kMaxNodes) + " nodes");
  }
  if (options.port < 1024 || options.port + 2 * options.nodes > 65536) {
    return InvalidArgument("port " + std::to_string(options.port) + " is out of range")
        .WithDetail("The nodes take ports PORT to PORT + 2 x NODES - 1, above 1023.");
  }
  if (options.witness && options.nodes < 2) {
    return InvalidArgument(
        "a cluster cannot consist of only a witness: --witness makes the last node one");
  }
  const auto count = static_cast<std::size_t>(options.nodes);
  if ((!options.hosts.empty() && options.hosts.size() != count) ||
      (!options.namespaces.empty() && options.namespaces.size() != count)) {
    return InvalidArgument("--hosts and --namespaces name one for each of the nodes");
  }
  return Status::Ok();
}

// A port that somebody uses would make a node fail later, with less to say.
Status CheckPortFree(const std::string& host, uint16_t port) {
  const Result<std::vector<ListenAddress>> addresses = ResolveListenAddresses(host, port);
  if (!addresses.ok()) {
    return InvalidArgument("host \"" + host + "\" is unknown")
        .WithDetail(addresses.status().message());
  }
  const int error = ProbeListenAddress(addresses.value().front());
  return error == 0 ? Status::Ok()
                    : SystemError("cannot use port " + std::to_string(port) + " of " + host + ": " +
                                  identity::ErrnoText(error));
}

// The value of the last --set NAME=VALUE.
std::optional<std::string> GivenSetting(const SandboxUpOptions& options, const std::string& name) {
  std::optional<std::string> value;
  for (const std::string& setting : options.settings) {
    if (Lower(setting).starts_with(name + "=")) {
      value = setting.substr(name.size() + 1);
    }
  }
  return value;
}

struct ServicePort {
  const char* setting;
  uint16_t SandboxNode::*port;
  bool on_witness;
};
constexpr ServicePort kServicePorts[] = {
    {"pgquorum.http_port", &SandboxNode::http_port, true},
    {"pgquorum.router_port", &SandboxNode::router_port, false},
    {"pgquorum.router_read_port", &SandboxNode::router_read_port, false},
};

// The ports after the Raft ports. A taken one is skipped, so that 2 x NODES free ports are enough.
Status AssignServicePorts(Sandbox& sandbox, const SandboxUpOptions& options) {
  int next = options.port + 2 * options.nodes;
  for (const ServicePort& service : kServicePorts) {
    const std::optional<std::string> given = GivenSetting(options, service.setting);
    const auto fixed = static_cast<uint16_t>(std::strtoul(given.value_or("").c_str(), nullptr, 0));
    if (fixed != 0 && options.nodes > 1 && options.hosts.empty()) {
      return InvalidArgument(std::string("the nodes cannot share one ") + service.setting)
          .WithHint(
              "Leave the setting out, set it to 0, or give each node an address with --hosts.");
    }
    for (SandboxNode& node : sandbox.nodes) {
      if (node.witness && !service.on_witness) {
        continue;
      }
      uint16_t& port = node.*service.port = fixed;
      for (; !given && port == 0 && next <= UINT16_MAX; ++next) {
        const auto candidate = static_cast<uint16_t>(next);
        if (!node.network_namespace.empty() || CheckPortFree(node.host, candidate).ok()) {
          port = candidate;
        }
      }
    }
  }
  return Status::Ok();
}

Status MakeDirectories(Sandbox& sandbox, const Account& account, bool fusion) {
  if (Exists(sandbox.dir / "sandbox.json")) {
    return WrongState("there is a sandbox in " + sandbox.dir.string() + " already")
        .WithHint("Remove it with: pgquorum sandbox down --dir " + sandbox.dir.string());
  }
  std::error_code error;
  fs::create_directories(sandbox.dir, error);
  if (error) {
    return SystemError("could not create directory " + sandbox.dir.string() + ": " +
                       error.message());
  }
  Command reachable;
  reachable.argv = {"/usr/bin/test", "-x", sandbox.dir.string()};
  reachable.account = account;
  const Result<Outcome> outcome = Run(reachable);
  if (!outcome.ok() || !outcome.value().ok()) {
    return InvalidArgument("account " + account.name + " cannot reach " + sandbox.dir.string())
        .WithDetail("Servers do not run as root, but as " + account.name + ".")
        .WithHint("Choose a directory below /tmp or /var/tmp.");
  }
  sandbox.sockets = sandbox.dir / "sockets";
  if (sandbox.sockets.string().size() > kMaxSocketDirectory) {
    std::string pattern = "/tmp/pgquorum-XXXXXX";
    if (mkdtemp(pattern.data()) == nullptr) {
      return SystemErrorErrno("could not create a directory for sockets");
    }
    sandbox.sockets = pattern;
    if (geteuid() == 0 && chown(pattern.c_str(), account.uid, account.gid) != 0) {
      return SystemErrorErrno("could not change the owner of " + pattern);
    }
  }
  std::vector<fs::path> directories = {sandbox.sockets};
  for (const SandboxNode& node : sandbox.nodes) {
    directories.push_back(sandbox.Home(node));
  }
  for (const fs::path& directory : directories) {
    if (Status s = EnsurePrivateDirectory(directory, account.uid, account.gid); !s.ok()) {
      return s;
    }
    chmod(directory.c_str(), 0755);  // clients of any account come through the sockets
  }
  return fusion ? EnsurePrivateDirectory(sandbox.FusionStorage(), account.uid, account.gid)
                : Status::Ok();
}

Command OwnVerb(const SandboxNode& node, std::vector<std::string> words) {
  Command command;
  command.argv = {OwnProgram().string()};
  command.argv.insert(command.argv.end(), words.begin(), words.end());
  command.network_namespace = node.network_namespace;
  return command;
}

std::vector<std::string> NodeArguments(const Sandbox& sandbox, const SandboxNode& node) {
  return {"--node-id",
          node.id,
          "--data",
          sandbox.Data(node).string(),
          "--state-directory",
          sandbox.State(node).string(),
          "--listen",
          identity::Endpoint{node.host, node.port}.Format(),
          "--raft",
          identity::Endpoint{node.host, node.raft_port}.Format(),
          "--socket-directory",
          sandbox.sockets.string(),
          "--bindir",
          sandbox.bindir.string()};
}

std::string LogTail(const Sandbox& sandbox, const SandboxNode& node) {
  const Result<std::string> text = identity::ReadFile(sandbox.Log(node), std::size_t{64} << 20);
  const std::string all = text.ok() ? text.value() : "";
  return "The end of " + sandbox.Log(node).string() + ":\n" +
         all.substr(all.size() > 1500 ? all.find('\n', all.size() - 1500) + 1 : 0);
}

// Repeats until `ready`; an error that ends with the node's log when the deadline passes.
Status Await(const Sandbox& sandbox, const SandboxNode& node, const std::string& what,
             SteadyTime deadline, const std::function<Status()>& ready) {
  Status last;
  const bool came = AwaitUntil(deadline, milliseconds(50), [&] {
    last = ready();
    return last.ok() ||
           FindKeeper(sandbox, node) == 0;  // without a server there is no use in waiting
  });
  if (came && last.ok()) {
    return last;
  }
  return SystemError(what + " (" + OneLine(last.message()) + ")")
      .WithDetail(LogTail(sandbox, node));
}

Status QueryIsTrue(const std::string& conninfo, const std::string& sql) {
  Result<Connection> connection = Connection::Open(conninfo);
  if (!connection.ok()) {
    return connection.status();
  }
  const Result<Rows> rows = connection.value().Query(sql);
  if (!rows.ok()) {
    return rows.status();
  }
  const bool yes = rows.value().values.size() == 1 && rows.value().values[0][0] == "t";
  return yes ? Status::Ok() : WrongState("not yet");
}

// For `cluster join` or `dr init`, from the first node of `issuer`.
Status AddToken(const Sandbox& issuer, std::vector<std::string>& words) {
  const SandboxNode& first = issuer.nodes.front();
  const Result<Outcome> token =
      RunOrFail(OwnVerb(first, {words.front(), "token", "--data", issuer.Data(first).string()}),
                "get a join token");
  if (token.ok()) {
    words.insert(words.end(),
                 {"--token", token.value().out.substr(0, token.value().out.find('\n')),
                  "--cluster-address", identity::Endpoint{first.host, first.raft_port}.Format()});
  }
  return token.status();
}

class Builder {
 public:
  Builder(Sandbox& sandbox, const SandboxUpOptions& options)
      : sandbox_(sandbox),
        options_(options),
        deadline_(After(std::chrono::seconds(options.timeout_s))) {}

  Status First() {
    const SandboxNode& node = sandbox_.nodes.front();
    Say(node.id + ": creating the first node");
    // What no real node gets: everybody on the same machine (or test network) comes in without a
    // password. The joining nodes copy these lines with the base backup.
    std::vector<std::string> words = {"node",  "init",      "--cluster", "sandbox",
                                      "--hba", kTrustLocal, "--hba",     kTrustNetwork};
    if (!options_.standby_of.empty()) {
      words = {"dr", "init", "--cluster", "standby"};
      const Result<Sandbox> source = Sandbox::Load(options_.standby_of);
      if (Status s = source.ok() ? AddToken(source.value(), words) : source.status(); !s.ok()) {
        return s;
      }
    }
    for (const std::string& setting : options_.settings) {
      words.insert(words.end(), {"--set", setting});
    }
    if (options_.fusion) {
      words.insert(words.end(),
                   {"--set", "pgquorum.fusion_storage=" + sandbox_.FusionStorage().string()});
    }
    if (Status s = RunVerb(node, std::move(words), "create node " + node.id); !s.ok()) {
      return s;
    }
    if (Status s = StartKeeper(sandbox_, node); !s.ok()) {
      return s;
    }
    return AwaitHealthy(
        node, 1,
        "node " + node.id +
            (options_.standby_of.empty() ? " did not become primary" : " does not follow"));
  }

  Status Next(const SandboxNode& node) {
    Say(node.id + ": joining");
    std::vector<std::string> words = {"cluster", "join"};
    if (Status s = AddToken(sandbox_, words); !s.ok()) {
      return s;
    }
    if (node.witness) {
      // It copies nothing, so these do not come along either.
      words.insert(words.end(), {"--witness", "--hba", kTrustLocal, "--hba", kTrustNetwork});
      for (const std::string& setting : options_.settings) {
        words.insert(words.end(), {"--set", setting});
      }
    }
    if (Status s = RunVerb(node, std::move(words), "join node " + node.id); !s.ok()) {
      return s;
    }
    return StartKeeper(sandbox_, node);
  }

  Status AllHealthy() {
    Say("waiting until all nodes are healthy");
    // Each node applies the last admission in its own time, and the user may connect to any.
    for (const SandboxNode& node : sandbox_.nodes) {
      if (Status s =
              AwaitHealthy(node, sandbox_.nodes.size(), "the cluster did not become healthy");
          !s.ok()) {
        return s;
      }
    }
    return Status::Ok();
  }

  Status AllInstances() {
    Say("waiting until all data nodes have opened the fusion storage");
    Result<Connection> first = Connection::Open(sandbox_.NodeConninfo(sandbox_.nodes.front()));
    Status status = first.ok()
                        ? first.value().Query("ALTER SYSTEM SET pgquorum.ha_mode = 'rac'").status()
                        : first.status();
    for (const SandboxNode& node : sandbox_.nodes) {
      if (status.ok() && !node.witness) {
        status = Await(sandbox_, node, node.id + " did not become an instance", deadline_, [&] {
          return QueryIsTrue(sandbox_.NodeConninfo(node),
                             "SELECT state = 'open' FROM system.fusion_storage");
        });
      }
    }
    return status;
  }

 private:
  // Until `node` sees so many healthy nodes, one of them primary.
  Status AwaitHealthy(const SandboxNode& node, std::size_t count, const std::string& otherwise) {
    const std::string sql =
        "SELECT count(*) FILTER (WHERE status = 'healthy') = " + std::to_string(count) +
        " AND count(*) FILTER (WHERE role = 'primary') = " +
        (options_.standby_of.empty() ? "1" : "0") + " FROM system.cluster_health";
    return Await(sandbox_, node, otherwise, deadline_,
                 [&] { return QueryIsTrue(sandbox_.NodeConninfo(node), sql); });
  }

  Status RunVerb(const SandboxNode& node, std::vector<std::string> words, const std::string& what) {
    const std::vector<std::string> rest = NodeArguments(sandbox_, node);
    words.insert(words.end(), rest.begin(), rest.end());
    for (const ServicePort& service : kServicePorts) {
      words.insert(words.end(),
                   {"--set", service.setting + ("=" + std::to_string(node.*service.port))});
    }
    if (!GivenSetting(options_, "pgquorum.router_superusers")) {
      words.insert(words.end(), {"--set", "pgquorum.router_superusers=on"});
    }
    if (!GivenSetting(options_, "pgquorum.http_listen_address")) {
      words.insert(words.end(), {"--set", "pgquorum.http_listen_address=" + node.host});
    }
    return RunOrFail(OwnVerb(node, std::move(words)), what).status();
  }

  Sandbox& sandbox_;
  const SandboxUpOptions& options_;
  const SteadyTime deadline_;
};

Status Build(Sandbox& sandbox, const SandboxUpOptions& options) {
  Builder builder(sandbox, options);
  if (Status s = builder.First(); !s.ok()) {
    return s;
  }
  for (std::size_t i = 1; i < sandbox.nodes.size(); ++i) {
    if (Status s = builder.Next(sandbox.nodes[i]); !s.ok()) {
      return s;
    }
  }
  const Status healthy = builder.AllHealthy();
  return healthy.ok() && options.fusion ? builder.AllInstances() : healthy;
}

}  // namespace

Status SandboxUp(const SandboxUpOptions& options) {
  if (Status s = CheckOptions(options); !s.ok()) {
    return s;
  }
  const Result<Installation> installation = FindInstallation(options.bindir);
  if (!installation.ok()) {
    return installation.status();
  }
  Sandbox sandbox;
  sandbox.dir = Absolute(options.dir);
  sandbox.bindir = installation.value().bindir;
  sandbox.supervise = options.supervise;
  for (int i = 0; i < options.nodes; ++i) {
    const auto n = static_cast<std::size_t>(i);
    SandboxNode node;
    node.id = "node" + std::to_string(i + 1);
    node.host = options.hosts.empty() ? "127.0.0.1" : options.hosts[n];
    node.port = static_cast<uint16_t>(options.port + i);
    node.raft_port = static_cast<uint16_t>(options.port + options.nodes + i);
    node.network_namespace = options.namespaces.empty() ? "" : options.namespaces[n];
    node.witness = options.witness && i == options.nodes - 1;
    for (const uint16_t port : {node.port, node.raft_port}) {
      // Another namespace has ports, and addresses, of its own.
      const Status free =
          node.network_namespace.empty() ? CheckPortFree(node.host, port) : Status::Ok();
      if (!free.ok()) {
        return free;
      }
    }
    sandbox.nodes.push_back(node);
  }
  if (Status s = AssignServicePorts(sandbox, options); !s.ok()) {
    return s;
  }
  const Result<Account> account = ServerAccount(sandbox.dir);
  if (!account.ok()) {
    return account.status();
  }
  sandbox.account = account.value().name;
  if (Status s = MakeDirectories(sandbox, account.value(), options.fusion); !s.ok()) {
    return s;
  }
  if (Status s = sandbox.Save(); !s.ok()) {
    return s;
  }
  if (const Status built = Build(sandbox, options); !built.ok()) {
    // Everything stays where it is, so that the logs can be read.
    return Status::Error(built.sqlstate(), built.message())
        .WithDetail(built.detail())
        .WithHint("Remove the sandbox with: pgquorum sandbox down --dir " + sandbox.dir.string());
  }
  if (const SandboxNode& first = sandbox.nodes.front(); first.http_port != 0) {
    Say("status page: http://" + identity::Endpoint{first.host, first.http_port}.Format() +
        "/status");
  }
  if (const SandboxNode& first = sandbox.nodes.front(); first.router_port != 0) {
    Say("router: postgresql://" + sandbox.account + "@" +
        identity::Endpoint{first.host, first.router_port}.Format() + "/postgres");
  }
  const std::string url = sandbox.Url();
  Say("ready: " + (options.standby_of.empty() ? url : url.substr(0, url.find('?'))));
  return Status::Ok();
}

}  // namespace pgquorum::cli
