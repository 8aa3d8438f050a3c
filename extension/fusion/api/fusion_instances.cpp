// SQL area "fusion": system.fusion_instances.
#include "cachefusion/storage/votes.h"

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/engine/settings.h"

#include "pgcommon/rows.h"
#include "pgcommon/boundary.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::api {
namespace {

// A vote without anything that has to be freed.
struct Shown {
  bool there;
  bool open;
  uint64_t life;
  uint64_t renewal;
  int64_t at;
  char host[fusion::kHostNameMax + 1];
};

Shown Read(fusion::InstanceId instance) {
  return pg::Boundary([&]() -> Result<Shown> {
    Result<std::optional<fusion::Vote>> vote =
        fusion::ReadVote(PosixFileSystem(), fusion::server::Directory(), instance);
    Shown shown = {};
    if (!vote.ok() || !vote.value() || vote.value()->damaged) {
      return vote.ok() ? Result<Shown>(shown) : vote.status();
    }
    shown = {true, vote.value()->open, vote.value()->life, vote.value()->renewal, vote.value()->at,
             {}};
    strlcpy(shown.host, vote.value()->host.c_str(), sizeof(shown.host));
    return shown;
  });
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_STATUS_FUNCTION(pgquorum_fusion_instances) {
  using namespace pgquorum;  // NOLINT: one function
  ReturnSetInfo* rows = api::BeginRows(fcinfo);
  if (fusion::server::Memory() == nullptr) {
    return 0;
  }
  for (unsigned i = 1; i <= fusion::kMaxInstances; ++i) {
    api::Shown vote = api::Read(fusion::InstanceId(static_cast<uint8_t>(i)));
    if (!vote.there) {
      continue;
    }
    api::Row row;
    row.Int(static_cast<int32_t>(i));
    row.Text(vote.host);
    row.Text(vote.open ? "open" : "closed");
    row.Bool(vote.life == fusion::server::Memory()->vote.load());
    row.Long(vote.renewal);
    row.Time(vote.at);
    row.PutInto(rows);
  }
  return 0;
}
