#include "bgworkers/consensus/start_check.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
}

#include <sys/mman.h>

#include <cstdlib>
#include <utility>

#include "base/program_output.h"
#include "base/storage/files.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "cluster/identity/identity.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::consensus {
namespace {

// To print this parameter, PostgreSQL checks all values and loads the libraries. It also locks the
// data directory, so it gets a stand-in with the few files that it reads.
constexpr char kScript[] = R"(
d=$(mktemp -d) && trap 'rm -rf "$d"' EXIT && mkdir "$d/global" && cp PG_VERSION "$d" &&
  cp global/pg_control "$d/global" || exit 99
[ ! -e postgresql.auto.conf ] || cp postgresql.auto.conf "$d" || exit 99
"$1" -D "$d" -c data_directory="$d" -c config_file="$2" -c lc_messages=C -C shared_memory_size)";
constexpr int kRefused = 1;
constexpr int kBytesPerMbShift = 20;

bool CanMap(std::size_t bytes, int flags) {
  // Huge pages are given back only whole, and the usual size is 2 MB.
  constexpr std::size_t kHugePageBytes = std::size_t{2} << kBytesPerMbShift;
  bytes = (bytes + kHugePageBytes - 1) / kHugePageBytes * kHugePageBytes;
  void* memory =
      mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | flags, -1, 0);
  if (memory != MAP_FAILED) {
    munmap(memory, bytes);
  }
  return memory != MAP_FAILED;
}

// Only the growth is tried, because the present memory is free again at the restart.
std::string MemoryProblem(long wanted_mb) {
  const long more_mb =
      wanted_mb - std::strtol(SettingInForce("shared_memory_size").c_str(), nullptr, 10);
  const std::size_t more = static_cast<std::size_t>(more_mb) << kBytesPerMbShift;
  return more_mb <= 0 || CanMap(more, 0) || CanMap(more, MAP_HUGETLB)
             ? ""
             : "the machine cannot give " + std::to_string(wanted_mb) + " MB of shared memory";
}

// The present server may hold some, so those that are reserved count too.
bool HasHugePages(long wanted_mb) {
  constexpr std::string_view kReservedKb = "\nHugetlb:";
  const Result<std::string> memory = identity::ReadFile("/proc/meminfo");
  const std::size_t at = memory.ok() ? memory.value().find(kReservedKb) : std::string::npos;
  return at == std::string::npos ||
         std::strtol(memory.value().c_str() + at + kReservedKb.size(), nullptr, 10) / 1024 >=
             wanted_mb ||
         CanMap(static_cast<std::size_t>(wanted_mb) << kBytesPerMbShift, MAP_HUGETLB);
}

std::string Judge(const ChildResult& result, bool needs_huge_pages) {
  if (result.ok()) {
    const long wanted_mb = std::strtol(result.output.c_str(), nullptr, 10);
    return needs_huge_pages && !HasHugePages(wanted_mb)
               ? "the machine has no " + std::to_string(wanted_mb) + " MB of huge pages"
               : MemoryProblem(wanted_mb);
  }
  // The control file may have been copied in the middle of a write.
  const bool refused =
      result.exit_code == kRefused && result.errors.find("control file") == std::string::npos;
  return refused ? ErrorReason(result.errors) : "";
}

}  // namespace

void StartCheck::Follow(const ConfigFiles& files) {
  std::string lines = files.error;
  for (const auto& [name, line] : files.lines) {
    lines += line.file == identity::kNodeConfigFile ? "" : name + "=" + line.value + "\n";
  }
  if (lines != checked_) {
    ChildCommand command = ChildCommand::Shell(kScript, {my_exec_path, ConfigFileName});
    command.output = ChildCommand::Output::kSeparate;
    command.timeout = std::chrono::seconds(5);
    problem_.clear();
    checked_ = process_.Start(std::move(command)).ok() ? lines : "";
  }
  if (const std::optional<ChildResult> result = process_.Poll()) {
    const ConfigLine* huge_pages = files.Find("huge_pages");
    bool required = false;
    const std::string why =
        Judge(*result, huge_pages != nullptr && parse_bool(huge_pages->value.c_str(), &required) &&
                           required);
    problem_ = why.empty() ? "" : parameters::kCannotStart + why;
  }
}

void StartCheck::Forget() {
  process_.Kill();
  checked_.clear();
  problem_.clear();
}

}  // namespace pgquorum::consensus
