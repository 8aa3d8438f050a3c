// The views of the node's router, which is asked through its status socket.
#include "router/control.h"
#include "router/runtime/local_socket.h"
#include "pgcommon/rows.h"

extern "C" {
#include "mb/pg_wchar.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"

namespace pgquorum::api {
namespace {

// Clients choose some of the texts, in any encoding.
void StoreRouterRow(const std::vector<std::string>& row, AttInMetadata* columns,
                    ReturnSetInfo* result) {
  const auto count = static_cast<std::size_t>(result->setDesc->natts);
  auto* cells = static_cast<char**>(palloc0(count * sizeof(char*)));
  for (std::size_t i = 0; i < std::min(count, row.size()); ++i) {
    cells[i] = row[i].empty() ? nullptr : pstrdup(row[i].c_str());
    if (cells[i] != nullptr &&
        !pg_verifymbstr(cells[i], static_cast<int>(strlen(cells[i])), true)) {
      std::replace_if(
          cells[i], cells[i] + strlen(cells[i]), [](char c) { return IS_HIGHBIT_SET(c); }, '?');
    }
  }
  tuplestore_puttuple(result->setResult, BuildTupleFromCStrings(columns, cells));
}

Status StoreRouterRows(const shared::Boot& boot, const char* view, ReturnSetInfo* result) {
  const std::optional<std::string> answer =
      router::AskRouter(router::StatusSocketName(boot.cluster_id, boot.raft_node_id), view);
  const std::optional<router::Rows> rows = router::Decode<router::Rows>(answer.value_or(""));
  if (!rows) {
    return Status::Error("55000", "the router of this node does not answer")
        .WithHint("The server log says why. Witnesses and observers run no router.");
  }
  return pg::Try([&] {
    AttInMetadata* columns = TupleDescGetAttInMetadata(result->setDesc);
    for (const std::vector<std::string>& row : *rows) {
      StoreRouterRow(row, columns, result);
    }
  });
}

Datum RouterView(const char* view, FunctionCallInfo fcinfo) {
  ReturnSetInfo* result = BeginRows(fcinfo);
  const shared::Root* root = shmem::Attach();
  if (root != nullptr && root->boot.mode == shared::Mode::kMember &&
      (guc::router_port != 0 || guc::router_read_port != 0)) {
    pg::Boundary([&] { return StoreRouterRows(root->boot, view, result); });
  }
  return 0;
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_FUNCTION(pgquorum_router_clients) {
  return pgquorum::api::RouterView("clients", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_router_pools) {
  return pgquorum::api::RouterView("pools", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_router_stats) {
  return pgquorum::api::RouterView("nodes", fcinfo);
}
