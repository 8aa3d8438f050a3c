#include "pgcommon/standby_limits.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/twophase.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/lock.h"
}

namespace pgquorum::pg {
namespace {

constexpr std::array kControlFields = {
    &ControlFileData::MaxConnections, &ControlFileData::max_worker_processes,
    &ControlFileData::max_wal_senders, &ControlFileData::max_prepared_xacts,
    &ControlFileData::max_locks_per_xact};
static_assert(kControlFields.size() == parameters::kLimits.size());

}  // namespace

parameters::Limits LimitsInForce() {
  return {MaxConnections, max_worker_processes, max_wal_senders, max_prepared_xacts,
          max_locks_per_xact};
}

parameters::Limits LimitsOf(const ControlFileData& control) {
  parameters::Limits limits = {};
  for (std::size_t i = 0; i < limits.size(); ++i) {
    limits[i] = control.*kControlFields[i];
  }
  return limits;
}

void SetLimits(ControlFileData& control, const parameters::Limits& limits) {
  for (std::size_t i = 0; i < limits.size(); ++i) {
    control.*kControlFields[i] = limits[i];
  }
}

}  // namespace pgquorum::pg
