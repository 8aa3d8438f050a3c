#include "extension/router/hot_pages.h"

extern "C" {
#include "common/hashfn.h"
#include "miscadmin.h"
}

#include <algorithm>
#include <set>
#include <utility>

#include "extension/hooks/events.h"
#include "extension/router/client_identity.h"
#include "extension/router/router_channel.h"
#include "pgcommon/guc.h"
#include "pgcommon/sharding_standby.h"
#include "pgcommon/router_memory.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::router::server {
namespace {

constexpr std::size_t kMaxReportedPages = 8;

std::vector<ChangedPage> g_changed_pages;
bool g_changed_schema = false;

}  // namespace

void NoteChangedPage(Oid table, uint32 block) {
  if (CurrentClient() == 0 || !guc::fusion_affinity || !shmem::RouterMemory().spreads_writes ||
      g_changed_pages.size() == kMaxReportedPages) {
    return;
  }
  const ChangedPage page{murmurhash32(murmurhash32(MyDatabaseId) + table) | 1, block};
  if (std::ranges::find(g_changed_pages, page) == g_changed_pages.end()) {
    pg::Boundary([page] { g_changed_pages.push_back(page); });
  }
}

void NoteSchemaChange() {
  g_changed_schema = CurrentClient() != 0 &&
                     (hooks::g_fusion.is_open_instance() || sharding::StandbysCoordinate());
}

void ReportChanges() {
  if (std::exchange(g_changed_schema, false)) {
    Report(Topic::kMigrates, true);
  }
  if (!g_changed_pages.empty()) {
    Report(Topic::kChanged, g_changed_pages);
    g_changed_pages.clear();
  }
}

void AnswerFollowedTables(std::string_view request) {
  const auto own = Decode<std::vector<uint32_t>>(request).value_or(std::vector<uint32_t>());
  shared::FollowedTables tables = {};
  std::copy_n(own.begin(), std::min(own.size(), tables.size()), tables.begin());
  shmem::OwnRouterSlot().followed.Publish(tables);
  std::set<uint32_t> all;
  for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
    if (shmem::IsTaken(slot) && slot.kind != shared::RouterSession::kPooled &&
        slot.followed.Read(tables)) {
      all.insert(tables.begin(), tables.end());
    }
  }
  all.erase(0);
  Report(Topic::kFollowed, all);
}

}  // namespace pgquorum::router::server
