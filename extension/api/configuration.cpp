// system.configuration_drift and system.set_hba(): who may see and do what, which needs a session.
// The consensus worker asks the other nodes.
#include "base/storage/replace_file.h"
#include "cluster/policy/config_drift.h"
#include "cluster/policy/hba_rules.h"
#include "extension/api/worker_call.h"

extern "C" {
#include "catalog/pg_authid_d.h"
#include "common/ip.h"
#include "libpq/crypt.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/wait_event.h"
}

#include <netdb.h>
#include <unistd.h>

#include "extension/api/cluster.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/port.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/rows.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/shmem.h"

namespace pgquorum::api {
namespace {

constexpr long kSurveyPollMs = 10;
// Above the time that the worker gives both phases.
constexpr uint32_t kSetHbaTimeoutMs = 60'000;

drift::Reader ReaderOfSession() {
  if (superuser()) {
    return drift::Reader::kSuperuser;
  }
  return has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_SETTINGS) ? drift::Reader::kAllSettings
                                                                   : drift::Reader::kMonitor;
}

// The worker ends each survey within seconds.
std::string_view AwaitSurvey() {
  shared::RequestArguments request = Begin(shared::Verb::kView);
  request.function.Set("configuration_survey");
  AddArgument(request, "since", psprintf(UINT64_FORMAT, shmem::BootTimeNs()));
  AddArgument(request, "reader", psprintf("%d", static_cast<int>(ReaderOfSession())));
  for (;;) {
    const std::string_view rows = shmem::FetchRows(request);
    shared::RowReader reader(rows);
    if (shared::Cell first; reader.AtEnd() || !reader.Next(first) || !first.null) {
      return rows;
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kSurveyPollMs,
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

// A configuration file has no encoding.
Datum TextOfFile(std::string_view bytes) {
  char* text = pnstrdup(bytes.data(), bytes.size());
  if (!pg_verifymbstr(text, static_cast<int>(strlen(text)), /*noError=*/true)) {
    std::replace_if(
        text, text + strlen(text), [](char c) { return IS_HIGHBIT_SET(c) != 0; }, '?');
  }
  return CStringGetTextDatum(text);
}

void StoreDrift(std::string_view rows, ReturnSetInfo* result) {
  const int columns = result->setDesc->natts;
  auto* values = static_cast<Datum*>(palloc0(static_cast<Size>(columns) * sizeof(Datum)));
  auto* nulls = static_cast<bool*>(palloc(static_cast<Size>(columns)));
  for (shared::RowReader reader(rows); !reader.AtEnd();) {
    std::fill_n(nulls, columns, true);
    shared::Cell cell;
    for (int i = 0; reader.Next(cell); ++i) {
      if (i < columns && !cell.null) {
        values[i] = TextOfFile(cell.text);
        nulls[i] = false;
      }
    }
    tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
  }
}

void CheckSetHba(FunctionCallInfo fcinfo) {
  // Whatever was granted: who writes a trust line can log in as a superuser.
  if (!superuser()) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("must be superuser to replace pg_hba.conf")));
  }
  if (PG_ARGISNULL(0) || PG_ARGISNULL(1) || PG_ARGISNULL(2)) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
                    errmsg("content, skip_down and dry_run must not be null")));
  }
  if (VARSIZE_ANY_EXHDR(PG_GETARG_TEXT_PP(0)) > hba::kMaxFileBytes) {
    ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
                    errmsg("pg_hba.conf must not be larger than 1 MB")));
  }
  if (Memory().boot.mode != shared::Mode::kMember) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("this server is not a working member of a cluster")));
  }
}

// How this session logged in; nothing for a background worker.
void AddLogin(shared::RequestArguments& request) {
  if (MyProcPort == nullptr) {
    return;
  }
  char address[NI_MAXHOST] = "";
  if (MyProcPort->raddr.addr.ss_family != AF_UNIX) {
    pg_getnameinfo_all(&MyProcPort->raddr.addr, static_cast<int>(MyProcPort->raddr.salen), address,
                       sizeof(address), nullptr, 0, NI_NUMERICHOST);
  }
  AddArgument(request, "login", MyProcPort->user_name);
  AddArgument(request, "database", MyProcPort->database_name);
  AddArgument(request, "address", address);
  const shared::RouterSlot& slot = shmem::OwnRouterSlot();
  const bool routed = shmem::IsTaken(slot) && slot.client != 0;
  AddArgument(request, "tls", (routed ? slot.client_tls : MyProcPort->ssl_in_use) ? "t" : "f");
  const char* why_not = nullptr;
  AddArgument(request, "has_password",
              get_role_password(MyProcPort->user_name, &why_not) != nullptr ? "t" : "f");
}

// The content is too long for a request, so the worker reads it from a file.
Datum SetHba(FunctionCallInfo fcinfo) {
  CheckSetHba(fcinfo);
  const char* content = text_to_cstring(PG_GETARG_TEXT_PP(0));
  const char* path = psprintf("%s/hba_offer.%d", Memory().boot.state_directory.data, MyProcPid);
  shared::RequestArguments request = Begin(shared::Verb::kCommand);
  request.function.Set("set_hba");
  request.timeout_ms = kSetHbaTimeoutMs;
  AddArgument(request, "file", path);
  AddArgument(request, "skip_down", PG_GETARG_BOOL(1) ? "t" : "f");
  AddArgument(request, "check_only", PG_GETARG_BOOL(2) ? "t" : "f");
  AddLogin(request);
  pg::Boundary([&] {
    std::string salt(hba::kSaltBytes, '\0');
    return pg_strong_random(salt.data(), salt.size())
               ? ReplaceFile(path, salt + content, {.durable = false})
               : Status::Error("XX000", "could not generate random bytes");
  });
  char answer[sizeof(shared::RequestAnswer::text)];
  pg::ErrorText error = {};
  bool done = false;
  pg::Finally([&] { done = shmem::Call(request, answer, sizeof(answer), &error); },
              [&] { unlink(path); });
  if (!done) {
    pg::Raise(error);
  }
  return CStringGetTextDatum(answer);
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_FUNCTION(pgquorum_configuration_drift) {
  ReturnSetInfo* result = pgquorum::api::BeginRows(fcinfo);
  if (pgquorum::api::Memory().boot.mode == pgquorum::shared::Mode::kMember) {
    pgquorum::api::StoreDrift(pgquorum::api::AwaitSurvey(), result);
  }
  return 0;
}

// The file may hold passwords.
PGQUORUM_FUNCTION(pgquorum_set_hba) {
  return pgquorum::api::WithHiddenStatement(pgquorum::api::SetHba, fcinfo);
}
