#include "extension/router/proxy_login.h"

#include "base/text_codes.h"
#include "router/runtime/local_socket.h"
#include "extension/router/login_judge.h"
#include "pgcommon/port.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/ps_status.h"
}

#include "extension/member/admission.h"
#include "extension/router/commit_marker.h"
#include "extension/router/connection_budget.h"
#include "extension/router/control_session.h"
#include "extension/router/listener_session.h"
#include "extension/router/login_defaults.h"
#include "extension/router/session_report.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_login.h"
#include "pgcommon/guc.h"
#include "pgcommon/sharding_names.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {

std::optional<Purpose> g_purpose;
bool g_serves_primary = false;

namespace {

const ProxyLogin* g_login = nullptr;  // lives as long as the process

void RefuseRouter(int sqlstate, const char* why) {
  ereport(FATAL, (errcode(sqlstate), errmsg("the router's login is refused: %s", why)));
}

// Removes the option, which is no setting.
void TakeLoginOption(Port& port) {
  List* options = port.guc_options;
  if (list_length(options) >= 2 &&
      strcmp(static_cast<char*>(linitial(options)), kLoginOption) == 0) {
    pg::Boundary([options] {
      const std::string bytes = FromHex(static_cast<char*>(lsecond(options))).value_or("");
      if (std::optional<ProxyLogin> login = Decode<ProxyLogin>(bytes)) {
        g_login = new ProxyLogin(std::move(*login));
      }
    });
    port.guc_options = list_delete_first_n(options, 2);
  }
  if (g_login == nullptr || g_login->version != kControlVersion ||
      g_login->purpose > Purpose::kListen || am_walsender) {
    RefuseRouter(ERRCODE_PROTOCOL_VIOLATION, "its request is not understood");
  }
}

// The method talks to the client through this connection.
[[noreturn]] void AuthenticateClient() {
  Port client = PortOf(g_login->client);
  hba_getauthmethod(&client);
  if (MethodOf(*client.hba) != AuthMethod::kExternal) {
    RefuseRouter(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION, "pg_hba.conf has changed");
  }
  ClientAuthentication(&client);
  pq_flush();
  proc_exit(0);
}

void RequireJudgedBoot() {
  const bool needs_primary = g_purpose == Purpose::kReadWrite || g_purpose == Purpose::kListen;
  if (g_login->boot_id != shmem::Attach()->boot.boot_id ||
      (needs_primary && RecoveryInProgress())) {
    RefuseRouter(ERRCODE_CANNOT_CONNECT_NOW, "the server has restarted");
  }
}

void AdmitPooledSession(const char* role) {
  if (Status refusal = RefusalOfRole(g_login->role_oid, role); !refusal.ok()) {
    pg::ErrorText error;
    pg::FillErrorText(error, refusal);
    pg::Report(FATAL, error);
  }
  TakeRouterSlot(shared::RouterSession::kPooled);
  if (shmem::RouterMemory().paused.load()) {
    RefuseRouter(ERRCODE_CANNOT_CONNECT_NOW, "a switchover or restart is under way");
  }
  RequireJudgedBoot();
  if (ServesSessions() && RoutersOverrunServer()) {
    RefuseRouter(ERRCODE_TOO_MANY_CONNECTIONS, "the remaining connections are for direct clients");
  }
  NoteServerSettings();
  admission::CheckService(role);
  if (g_purpose == Purpose::kReadOnly) {
    SetConfigOption("default_transaction_read_only", "on", PGC_USERSET, PGC_S_OVERRIDE);
  }
}

// The sessions of a router whose machine is gone must not keep their locks for hours. The server's
// own configuration counts more.
void DetectDeadRouter() {
  const auto set = [](const char* name, const char* value) {
    SetConfigOption(name, value, PGC_USERSET, PGC_S_DYNAMIC_DEFAULT);
  };
  set("tcp_keepalives_idle", "5");
  set("tcp_keepalives_interval", "2");
  set("tcp_keepalives_count", "5");
  // A pooled backend may rightly wait for a slow client.
  if (g_login != nullptr && !IsPooled(g_login->purpose)) {
    set("tcp_user_timeout", "15s");
  }
}

// The primary gains nothing by it: it writes this standby's catalogs.
bool AcceptQueryShares(Port& port) {
  if (port.application_name == nullptr || strcmp(port.application_name, kQueryShareName) != 0 ||
      strcmp(static_cast<char*>(linitial(port.guc_options)), kLoginOption) == 0) {
    return false;
  }
  static shared::NodeView view;  // too large for the stack
  const shared::Root& root = *shmem::Attach();
  if (am_walsender || !RecoveryInProgress() || port.peer_cn == nullptr || !root.node.Read(view) ||
      view.primary_name.view() != port.peer_cn) {
    RefuseRouter(ERRCODE_CANNOT_CONNECT_NOW,
                 "only the primary gives shares of queries to a standby");
  }
  g_serves_primary = true;
  strlcpy(port.user_name, GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false), sizeof kRouterUser);
  DetectDeadRouter();
  return true;
}

// A member gains nothing by it: its router may log in as any role.
bool AcceptSequenceSession(Port& port) {
  if (port.application_name == nullptr ||
      strcmp(port.application_name, sharding::kSequenceSessionName) != 0 ||
      strcmp(static_cast<char*>(linitial(port.guc_options)), kLoginOption) == 0) {
    return false;
  }
  if (am_walsender || RecoveryInProgress()) {
    RefuseRouter(ERRCODE_CANNOT_CONNECT_NOW, "only the primary reserves values of sequences");
  }
  strlcpy(port.user_name, GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false), sizeof kRouterUser);
  return true;
}

}  // namespace

bool AcceptProxyLogin(Port& port) {
  if (g_purpose == Purpose::kAuthenticate) {
    return true;  // the client of AuthenticateClient()
  }
  if (strcmp(port.user_name, kRouterUser) != 0) {
    return false;
  }
  compat::ForgetAuthenticatedIdentity(port);  // it is the router's, not the client's
  const shared::Root* root = shmem::Attach();
  const bool local = port.raddr.addr.ss_family == AF_UNIX;
  if (root == nullptr || root->boot.mode != shared::Mode::kMember || root->boot.witness != 0) {
    RefuseRouter(ERRCODE_CANNOT_CONNECT_NOW, "this server is no data node of a cluster");
  }
  if (!local) {
    admission::CheckRouterCertificate(port);
  } else if (!PeerIsOwnAccount(port.sock)) {
    RefuseRouter(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION, "it runs under another account");
  }
  if (AcceptQueryShares(port) || AcceptSequenceSession(port)) {
    return true;
  }
  TakeLoginOption(port);
  g_purpose = g_login->purpose;
  if (g_purpose == Purpose::kAuthenticate) {
    AuthenticateClient();
  }
  const char* role = kReplicatorRole;
  if (g_purpose == Purpose::kControl || g_purpose == Purpose::kOutcome) {
    PrepareControlSession(local || strcmp(port.peer_cn, root->boot.node_name.data) == 0);
  } else if (g_purpose == Purpose::kListen) {
    role = GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false);  // it needs no grant on the database
    RequireJudgedBoot();
    TakeRouterSlot(shared::RouterSession::kListener);
    PrepareListenerSession();
  } else {
    role = GetUserNameFromId(g_login->role_oid, false);
    AdmitPooledSession(role);
    BeginCommitMarkers();
  }
  // In place: the caller holds the pointer.
  strlcpy(port.user_name, role, sizeof kRouterUser);
  init_ps_display(psprintf("%s %s router", role, port.database_name));
  DetectDeadRouter();
  WatchMessages();
  return true;
}

void TakeRouterSlot(shared::RouterSession kind) {
  shmem::TakeRouterSlot(kind, g_login->router_node.value_or(0));
}

bool ServesSessions() {
  return g_login != nullptr && g_login->router_node.has_value();
}

void CheckProxyIdentity() {
  if ((g_purpose != Purpose::kListen && GetAuthenticatedUserId() != g_login->role_oid) ||
      MyDatabaseId != g_login->database_oid) {
    ereport(FATAL, (errcode(ERRCODE_UNDEFINED_OBJECT),
                    errmsg("the role or database of this session has been dropped or renamed")));
  }
}

}  // namespace pgquorum::router::server
