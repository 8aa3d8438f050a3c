#include "extension/router/control_session.h"

#include "base/text.h"
#include "extension/router/login_judge.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
}

#include <algorithm>
#include <utility>

#include "extension/hooks/events.h"
#include "extension/member/commit_gate.h"
#include "extension/router/client_directory.h"
#include "extension/router/client_signals.h"
#include "extension/router/connection_budget.h"
#include "extension/router/proxy_login.h"
#include "extension/router/read_order.h"
#include "extension/router/router_questions.h"
#include "extension/router/hot_pages.h"
#include "extension/router/session_report.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/sharding_standby.h"
#include "pgcommon/shmem.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::router::server {
namespace {

// While this node is about to become writable, which nothing announces.
constexpr long kPromotionPollMs = 2;
constexpr uint64_t kHeartbeatNs = kHeartbeatMs * 900'000;
// A router that is frozen must not hold vacuum back for good.
constexpr uint64_t kHorizonLeaseNs = 30'000'000'000;

bool g_own_router = false;
// It holds the rules of pg_hba.conf, and a backend deletes it after its login.
MemoryContext g_postmaster_context = nullptr;

// Empty if this version lacks it.
std::string ServerSetting(const char* name) {
  const char* value = GetConfigOption(name, true, false);
  return value == nullptr ? "" : value;
}

std::string FileSetting(const char* name) {
  const std::string path = ServerSetting(name);
  return path.empty() || path[0] == '/' ? path : std::string(DataDir) + "/" + path;
}

// Never the cluster's authority, the default: a removed member keeps its key.
std::string ClientAuthorityFile() {
  const std::string file = FileSetting("ssl_ca_file");
  return file == std::string(shmem::Attach()->boot.state_directory.view()) + "/pki/ca.crt" ? ""
                                                                                           : file;
}

LocalConfig ReadLocalConfig() {
  return {ListenAddresses,
          static_cast<uint16_t>(guc::router_port),
          static_cast<uint16_t>(guc::router_read_port),
          int64_t{AuthenticationTimeout} * 1000,
          {EnableSSL, FileSetting("ssl_cert_file"), FileSetting("ssl_key_file"),
           ClientAuthorityFile(), FileSetting("ssl_crl_file"), FileSetting("ssl_crl_dir"),
           ServerSetting("ssl_ciphers"), ServerSetting("ssl_ecdh_curve"),
           ServerSetting("ssl_min_protocol_version"), ServerSetting("ssl_max_protocol_version"),
           ServerSetting("ssl_prefer_server_ciphers") == "on", ServerSetting("ssl_tls13_ciphers")}};
}

NodeStatus ReadNodeStatus() {
  const shared::Root& root = *shmem::Attach();
  const shared::RouterMemory& memory = shmem::RouterMemory();
  NodeStatus status;
  status.boot_id = root.boot.boot_id;
  status.standby = RecoveryInProgress();
  status.admits_clients = root.gate.refusals.load() == 0 &&
                          root.gate.admit.load() == static_cast<uint32_t>(shared::Admit::kClients);
  status.writable = !status.standby && commit_gate::IsOpen();
  status.epoch = {root.gate.epoch_generation.load(), root.gate.epoch_number.load()};
  status.paused = memory.paused.load();
  status.connection_slots = static_cast<uint32_t>(compat::UnreservedConnections());
  status.vacate = memory.vacate.load();
  status.instance =
      hooks::g_fusion.is_open_instance() || (status.standby && sharding::StandbysCoordinate());
  status.allowance = AllowanceOfOwnRouter();
  return status;
}

class ControlSession {
 public:
  void Turn() {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
      load_hba();
      load_ident();
      config_due_ = true;
    }
    while (ServeRequest()) {
    }
    PassSignals();
    if (TransactionIdIsValid(MyProc->xmin) && shmem::BootTimeNs() > horizon_ns_ + kHorizonLeaseNs) {
      proc_exit(0);
    }
    WaitForRouter(SendChanges());
  }

 private:
  template <typename Request, typename Answer>
  static void Judge(Topic topic, std::string_view payload, Answer (*judge)(const Request&)) {
    const std::optional<Request> request = Decode<Request>(payload);
    if (!request) {
      ereport(FATAL, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("invalid request of a router")));
      return;
    }
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
    SendToRouter(ControlBody(topic, judge(*request)));
    CommitTransactionCommand();
  }

  bool ServeRequest() {
    const std::optional<std::string_view> request = PollRequest();
    if (!request) {
      proc_exit(0);
    }
    if (request->empty()) {
      return false;
    }
    const auto topic = static_cast<Topic>(request->front());
    const std::string_view payload = request->substr(1);
    if (topic == Topic::kRole) {
      Judge(topic, payload, JudgeRole);
    } else if (topic == Topic::kRule) {
      Judge(topic, payload, JudgeRule);
    } else if (topic == Topic::kCounters && g_own_router) {
      shmem::RouterMemory().counters.Publish(payload);
    } else if (topic == Topic::kClient) {
      clients_.Put(Decode<ClientEntry>(payload).value_or(ClientEntry()));
    } else if (topic == Topic::kClientGone) {
      clients_.Remove(Decode<uint32_t>(payload).value_or(0));
    } else if (topic == Topic::kSync) {
      SendToRouter(*request);
    } else if (topic == Topic::kDemand) {
      shmem::OwnRouterSlot().demand.Publish(Decode<Demand>(payload).value_or(Demand()));
      shmem::WakeControlSessions();
    } else if (topic == Topic::kFollowed) {
      AnswerFollowedTables(payload);
    } else if (topic == Topic::kSpread) {
      shmem::RouterMemory().spread_requests += Decode<uint64_t>(payload).value_or(0);
    } else if (topic == Topic::kAnswer) {
      DeliverAnswer(payload);
    } else if (topic == Topic::kTerminate) {
      TerminatePooledBackend(Decode<int32_t>(payload).value_or(0));
    } else if (topic == Topic::kHorizon) {
      HoldHorizon(Decode<uint32_t>(payload).value_or(0));
      horizon_ns_ = shmem::BootTimeNs();
      Report(topic, CurrentPosition());
    } else if (topic == Topic::kLog) {
      const std::string line = PrintableAscii(Decode<std::string>(payload).value_or(""));
      ereport(LOG_SERVER_ONLY, (errmsg_internal("pgquorum: router: %s", line.c_str())));
    }
    return true;
  }

  // Returns how long to wait.
  long SendChanges() {
    if (std::exchange(config_due_, false) && g_own_router) {
      SendToRouter(ControlBody(Topic::kLocalConfig, ReadLocalConfig()));
    }
    const shared::EncodedCell& cell = shmem::RouterMemory().topology;
    if (const uint64_t sequence = cell.sequence(); sequence != topology_sequence_) {
      if (const std::string topology = cell.Read(); !topology.empty()) {
        SendToRouter(static_cast<char>(Topic::kTopology) + topology);
        topology_sequence_ = sequence;
      }
    }
    const uint64_t now = shmem::BootTimeNs();
    NodeStatus status = ReadNodeStatus();
    const std::string without_position = Encode(status);
    if (std::exchange(status_, without_position) != without_position || now >= heartbeat_ns_) {
      heartbeat_ns_ = now + kHeartbeatNs;
      status.position = CurrentPosition();
      // Zero tells the routers that nothing is counted (router/locality.h).
      status.spread_requests =
          sharding::StandbysCoordinate() ? 1 + shmem::RouterMemory().spread_requests : 0;
      if (status.standby) {
        status.horizon = HorizonOfReaders();
        status.replay_waits = shmem::RouterMemory().replay_held_by != 0;
      }
      SendToRouter(ControlBody(Topic::kNodeStatus, status));
    }
    const bool promoted = status.standby ? shmem::Attach()->gate.next_timeline.load() != 0
                                         : !status.writable || !status.admits_clients;
    return promoted ? kPromotionPollMs : static_cast<long>((heartbeat_ns_ - now) / 1'000'000 + 1);
  }

  ClientDirectory clients_;
  std::string status_;
  uint64_t topology_sequence_ = 0;
  uint64_t heartbeat_ns_ = 0;
  uint64_t horizon_ns_ = 0;
  bool config_due_ = true;
};

}  // namespace

void PrepareControlSession(bool own) {
  g_own_router = own;
  g_postmaster_context = std::exchange(PostmasterContext, nullptr);
  pg::SetAtLogin("application_name", "pgquorum router");
  pg::SetAtLogin("default_transaction_isolation", "read committed");
}

void RunControlSession() {
  // Every error ends the process, so none crosses a destructor.
  ExitOnAnyError = true;
  disable_all_timeouts(false);
  PostmasterContext = g_postmaster_context;
  MemoryContextSwitchTo(TopMemoryContext);
  TakeRouterSlot(g_own_router ? shared::RouterSession::kOwnControl
                              : shared::RouterSession::kControl);
  pg::Boundary([] {
    for (ControlSession session;;) {
      session.Turn();
    }
  });
  proc_exit(1);
}

}  // namespace pgquorum::router::server
