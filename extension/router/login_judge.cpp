#include "extension/router/login_judge.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xlog.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_control.h"
#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "common/hashfn.h"
#include "libpq/crypt.h"
#include "utils/acl.h"
#include "utils/catcache.h"
#include "utils/syscache.h"
}

#include <netdb.h>

#include "extension/router/login_defaults.h"
#include "extension/router/session_report.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/router_memory.h"

namespace pgquorum::router::server {
namespace {

std::string Quoted(std::string_view name) {
  return std::string("\"").append(name).append("\"");
}

// Zero for a role that is in no other.
uint64_t HashMemberships(Oid role) {
  List* roles = list_make1_oid(role);
  uint64_t hash = 0;
  for (int i = 0; i < list_length(roles); ++i) {
    const Oid member = list_nth_oid(roles, i);
    hash += i == 0 ? 0 : hash_bytes_uint32_extended(member, role);
    CatCList* grants = SearchSysCacheList1(AUTHMEMMEMROLE, ObjectIdGetDatum(member));
    for (int j = 0; j < grants->n_members; ++j) {
      const auto* grant =
          reinterpret_cast<Form_pg_auth_members>(GETSTRUCT(&grants->members[j]->tuple));
      // From PostgreSQL 16 on, the grant's options decide whether SET ROLE is allowed.
      const HeapTupleData& row = grants->members[j]->tuple;
      hash += hash_bytes(reinterpret_cast<const unsigned char*>(grant),
                         static_cast<int>(row.t_len - row.t_data->t_hoff));
      roles = list_append_unique_oid(roles, grant->roleid);
    }
    ReleaseSysCacheList(grants);
  }
  return hash;
}

template <typename Row>
bool FlagOf(SysCacheIdentifier cache, Oid object, bool Row::*flag) {
  HeapTuple tuple = SearchSysCache1(cache, ObjectIdGetDatum(object));
  if (!HeapTupleIsValid(tuple)) {
    return false;
  }
  const bool value = reinterpret_cast<Row*>(GETSTRUCT(tuple))->*flag;
  ReleaseSysCache(tuple);
  return value;
}

// In the server's own order and words.
Status RefusalOfLogin(const RoleRequest& request, Oid role, Oid database) {
  if (!OidIsValid(role)) {
    return Status::Error("28000", "role " + Quoted(request.user) + " does not exist");
  }
  if (!FlagOf(AUTHOID, role, &FormData_pg_authid::rolcanlogin)) {
    return Status::Error("28000", "role " + Quoted(request.user) + " is not permitted to log in");
  }
  if (!OidIsValid(database)) {
    return Status::Error("3D000", "database " + Quoted(request.database) + " does not exist");
  }
  if (!FlagOf(DATABASEOID, database, &FormData_pg_database::datallowconn)) {
    return Status::Error("55000", "database " + Quoted(request.database) +
                                      " is not currently accepting connections");
  }
  if (!compat::MayConnect(database, role)) {
    return Status::Error("42501", "permission denied for database " + Quoted(request.database))
        .WithDetail("User does not have CONNECT privilege.");
  }
  return RefusalOfRole(role, request.user.c_str());
}

Status RefusalOfRule(const ClientInfo& client, const HbaLine& rule) {
  const std::string connection = " for host " + Quoted(client.address) + ", user " +
                                 Quoted(client.user) + ", database " + Quoted(client.database) +
                                 (client.tls ? ", SSL encryption" : ", no encryption");
  if (rule.clientcert != clientCertOff && !client.has_certificate) {
    return Status::Error("28000", "connection requires a valid client certificate");
  }
  if (rule.auth_method == uaReject) {
    return Status::Error("28000", "pg_hba.conf rejects connection" + connection);
  }
  if (rule.auth_method == uaImplicitReject) {
    return Status::Error("28000", "no pg_hba.conf entry" + connection);
  }
  if (MethodOf(rule) == AuthMethod::kRefused) {
    return Status::Error("0A000", "the router does not support authentication method " +
                                      Quoted(hba_authname(rule.auth_method)))
        .WithHint("Connect to the server's own port.");
  }
  return Status::Ok();
}

}  // namespace

Status RefusalOfRole(Oid role, const char* name) {
  if (strcmp(name, kReplicatorRole) == 0) {
    return Status::Error("28000", "role " + Quoted(name) + " cannot log in through the router");
  }
  if (superuser_arg(role) && !guc::router_superusers) {
    return Status::Error("28000", "superusers cannot log in through the router")
        .WithHint(
            "Connect to the server's own port, or set pgquorum.router_superusers on all nodes.");
  }
  return Status::Ok();
}

Port PortOf(const ClientInfo& client) {
  const auto text = [](const std::string& value) { return const_cast<char*>(value.c_str()); };
  Port port = {};
  port.sock = PGINVALID_SOCKET;
  port.user_name = text(client.user);
  port.database_name = text(client.database);
  port.remote_host = text(client.address);
  port.ssl_in_use = client.tls;
  port.peer_cert_valid = client.has_certificate;
  port.peer_cn = text(client.common_name);
  port.peer_dn = text(client.distinguished_name);
  // An address that cannot be read has no family, and matches only "all".
  addrinfo hints = {};
  hints.ai_flags = AI_NUMERICHOST;
  if (addrinfo* found = nullptr; getaddrinfo(port.remote_host, nullptr, &hints, &found) == 0) {
    memcpy(&port.raddr.addr, found->ai_addr, found->ai_addrlen);
    port.raddr.salen = found->ai_addrlen;
    freeaddrinfo(found);
  }
  return port;
}

AuthMethod MethodOf(const HbaLine& rule) {
  switch (rule.auth_method) {
    case uaTrust:
    case uaCert:
      return AuthMethod::kTrust;
    case uaPassword:
      return AuthMethod::kPassword;
    case uaMD5:
      return AuthMethod::kMd5;
    case uaSCRAM:
      return AuthMethod::kScram;
    case uaLDAP:
    case uaPAM:
    case uaRADIUS:
      return AuthMethod::kExternal;
    default:
      return AuthMethod::kRefused;
  }
}

RoleAnswer JudgeRole(const RoleRequest& request) {
  const char* user = request.user.c_str();
  RoleAnswer answer;
  answer.role_oid = get_role_oid(user, true);
  answer.database_oid = get_database_oid(request.database.c_str(), true);
  const char* log_detail = nullptr;
  if (const char* verifier = get_role_password(user, &log_detail)) {
    answer.verifier = verifier;
    answer.password_matches =
        request.password && !request.password->empty() &&
        plain_crypt_verify(user, verifier, request.password->c_str(), &log_detail) == STATUS_OK;
  }
  answer.mock_nonce.assign(GetMockAuthenticationNonce(), MOCK_AUTH_NONCE_LEN);
  answer.refusal = RefusalOfLogin(request, answer.role_oid, answer.database_oid);
  answer.memberships = HashMemberships(answer.role_oid);
  answer.default_values = ReadDefaults(answer.role_oid, answer.database_oid);
  answer.defaults = std::hash<std::string>()(Encode(answer.default_values));
  answer.position = CurrentPosition();
  return answer;
}

RuleAnswer JudgeRule(const RuleRequest& request) {
  const ClientInfo& client = request.client;
  RuleAnswer answer;
  // A rule may name a group.
  answer.behind = HashMemberships(get_role_oid(client.user.c_str(), true)) != request.memberships;
  if (answer.behind) {
    shmem::RouterMemory().login_needs_replay = true;
  }
  Port port = PortOf(client);
  hba_getauthmethod(&port);
  const HbaLine& rule = *port.hba;
  answer.refusal = RefusalOfRule(client, rule);
  answer.method = answer.refusal.ok() ? MethodOf(rule) : AuthMethod::kRefused;
  const char* name = rule.clientcertname == clientCertDN ? port.peer_dn : port.peer_cn;
  answer.certificate_matches =
      rule.clientcert != clientCertFull ||
      (name[0] != '\0' && check_usermap(rule.usermap, port.user_name, name, false) == STATUS_OK);
  return answer;
}

}  // namespace pgquorum::router::server
