#include "extension/sharding/session/link.h"

#include "extension/sharding/commit_position.h"
#include "extension/sharding/standby/versions.h"
#include "pgcommon/ask.h"
#include "pgcommon/remote/conninfo.h"
#include "pgcommon/shmem.h"
#include "router/control.h"

extern "C" {
#include "commands/dbcommands.h"
}

#include <cinttypes>

namespace pgquorum::sharding {
namespace {

// The user's connection string overrides these.
constexpr char kLinkDefaults[] =
    "connect_timeout=2 keepalives_idle=5 keepalives_interval=2 keepalives_count=3 "
    "tcp_user_timeout=15000";
// A backend whose coordinator is gone must release its locks.
constexpr char kLinkOptions[] =
    "-c client_connection_check_interval=250 -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=2 "
    "-c tcp_keepalives_count=5 -c client_min_messages=error -c default_table_access_method=heap -c "
    "jit=off";
constexpr long kGreetingMs = 10'000;
constexpr long kCollectionPollMs = 20;

// A shutdown, or a closed write gate.
bool EndsService(const PGresult* result) {
  const char* code = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  return code != nullptr && (strncmp(code, "57P", 3) == 0 || strcmp(code, "25006") == 0);
}

// A server that has started anew may have been reverted, and lack a commit that only a standby
// knows. So the resolver asks them first. The standbys themselves get no catalog version until
// then.
bool AwaitStandbysCommits(Link& link, int group) {
  const bool is_resolver = MyProcPid == OwnSlot().resolver_pid;
  if (!is_resolver && (OnStandby() || ReadVersions()[static_cast<Size>(group)].version == 0)) {
    return true;
  }
  if (!link.Run("SELECT 1e6 * extract(epoch FROM pg_postmaster_start_time())", kGreetingMs)) {
    return false;
  }
  const int64 start_us = strtoi64(link.FirstValue(), nullptr, 10);
  GroupSlot& slot = SlotOfGroup(group);
  for (const Stopwatch waited = Stopwatch::Started(); slot.collected_start_us != start_us;
       Nap(kCollectionPollMs)) {
    slot.seen_start_us = start_us;
    if (is_resolver || waited.HasRun(kUnreachableMs)) {
      return is_resolver;
    }
    WakeResolver();
  }
  return true;
}

}  // namespace

void MarkUnreachable(int group) {
  OwnSlot().unreachable |= GroupSet::Of(group).bits;
}

bool Link::OpenServer(const char* conninfo, const char* application_name, const char* options,
                      StringInfo failures) {
  timeline_ = 0;
  return TryOpen({.conninfo = psprintf("%s %s", kLinkDefaults, conninfo),
                  .settings = pinned::kBetweenClusters,
                  .options = psprintf("%s %s", kLinkOptions, options),
                  .application_name = application_name,
                  .setup = "PREPARE request(bytea) AS SELECT pgquorum_internal.shard_call($1)",
                  .ends_service = EndsService},
                 failures);
}

bool Link::OpenMember(const char* node, const char* application_name, const char* options) {
  const char* member = pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.member_conninfo(%s)", quote_literal_cstr(node)));
  const char* database = remote::ConninfoOption("dbname", get_database_name(MyDatabaseId));
  return member != nullptr && OpenServer(psprintf("%s %s user=%s connect_timeout=2", member,
                                                  database, router::kRouterUser),
                                         application_name, options, makeStringInfo());
}

bool Link::OpenPrimary(const GroupAddress& address, StringInfo failures, const Coordinator& self,
                       GroupSet watched) {
  // By this name a group ends the sessions of older primaries, and reports who waits for whom.
  const char* name =
      psprintf("pgquorum shard %" PRIx64 ".%" PRIu64 " %d", self.id, self.epoch, MyProcPid);
  if (OnStandby()) {
    name = psprintf("%s@%.16s", name, shmem::Attach()->boot.node_name.data);
  }
  epoch_ = self.epoch;
  const auto open = [&](const char* hosts) {
    char* all = psprintf("%s %s target_session_attrs=read-write", address.conninfo, hosts);
    for (const char* conninfo :
         Each<char>(watched.empty() ? list_make1(all) : remote::HostsOf(all).conninfos)) {
      if ((watched.empty() || (watched & GroupSet{OwnSlot().unreachable}).empty()) &&
          OpenServer(conninfo, name, "-c role=pgquorum_shard", failures)) {
        return true;
      }
    }
    return false;
  };
  return open("") || (*address.hosts != '\0' &&
                      open(psprintf("host=%s port=%s hostaddr=''", address.hosts, address.ports)));
}

bool Link::OpenGroup(int group, StringInfo failures, const Coordinator& self, GroupSet watched) {
  const GroupAddress address = AddressOf(group);
  if (!OpenPrimary(address, failures, self, watched)) {
    return false;
  }
  if (!AwaitStandbysCommits(*this, group)) {
    appendStringInfoString(failures, succeeded() ? "the resolver has yet to check its new primary\n"
                                                 : PQresultErrorMessage(result()));
    Disconnect();
    return false;
  }
  // In this order: the resolver records a watermark before it forgets the commit.
  const char* latest = UnrecordedCommit(group);
  const char* watermark = KnownWatermark(address);
  const char* check =
      watermark == nullptr
          ? ""
          : psprintf(", pgquorum_internal.shard_check_watermark('%s', %s)", watermark,
                     latest == nullptr ? "NULL" : quote_literal_cstr(latest));
  if (!Run(psprintf("SELECT pgquorum_internal.shard_hello(%s, '%" PRIx64 "', %" PRIu64 ")%s",
                    quote_literal_cstr(address.key), self.id, self.epoch, check),
           kGreetingMs)) {
    appendStringInfoString(failures, PQresultErrorMessage(result()));
    Disconnect();
    return false;
  }
  SlotOfGroup(group).has_base_level = level() == GroupLevel::kBase;
  fingerprint_ = address.Fingerprint();
  timeline_ = PQntuples(result()) == 1 ? strtou64(PQgetvalue(result(), 0, 0), nullptr, 10) : 0;
  return true;
}

bool Link::refused() const {
  return remote::ErrorCode(result()) == ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE;
}

GroupLevel Link::level() const {
  const char* level = Parameter(kLevelParameter);
  return level == nullptr ? GroupLevel::kBase : static_cast<GroupLevel>(strtol(level, nullptr, 10));
}

void Link::SendRequest(std::string_view first, std::string_view second) {
  StringInfoData request;
  initStringInfo(&request);
  Put(&request, kRequestVersion, LockTimeout);
  for (const std::string_view part : {first, second}) {
    if (!part.empty()) {
      appendBinaryStringInfo(&request, part.data(), static_cast<int>(part.size()));
    }
  }
  SendPrepared("request", request);
  pfree(request.data);
}

StringInfoData Link::Reply() const {
  return Reader({PQgetvalue(result(), 0, 0), static_cast<Size>(PQgetlength(result(), 0, 0))});
}

}  // namespace pgquorum::sharding
