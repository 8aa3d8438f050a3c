#include "bgworkers/consensus/file_repairs.h"

#include "pgcommon/pg.h"

#include <map>

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

struct FileRepairs {
  uint64_t count = 0;
  int64_t last_us = 0;
  std::string problem;
};

std::map<std::string, FileRepairs>& RepairsByPath() {
  static std::map<std::string, FileRepairs> repairs;
  return repairs;
}

void FileRepairRows(const FunctionCall& /*call*/, const NodeState& /*state*/,
                    shared::RowWriter& rows) {
  for (const auto& [path, repairs] : RepairsByPath()) {
    rows.Text(path);
    rows.Number(repairs.count);
    rows.Time(repairs.last_us);
    rows.Text(repairs.problem);
    rows.EndRow();
  }
}

const RegisteredView kFileRepairsView("file_repairs", FileRepairRows);

}  // namespace

void NoteFileRepair(const std::string& path, const std::string& problem) {
  FileRepairs& repairs = RepairsByPath()[path];
  repairs = {repairs.count + 1, UnixMicroseconds(), problem};
  ereport(WARNING, (errmsg("pgquorum: repairing \"%s\": %s", path.c_str(), problem.c_str()),
                    errhint("Check the disk.")));
}

}  // namespace pgquorum::consensus
