// Which of PostgreSQL's parameters can be set for the whole cluster, and by whom. Names are in
// lower case.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace pgquorum::parameters {

// Records of the cluster state. A value is stored behind kValuePrefix, because it may be empty.
inline constexpr char kParameterSpace[] = "parameter";
inline constexpr char kValuePrefix[] = "=";
// Its one record holds the boot id of the node whose next start may lower its standby limits.
inline constexpr char kLoweringSpace[] = "lower_limits";
inline constexpr char kLoweringKey[] = "boot";

// In the data directory, so that a base backup brings it; pgquorum.conf includes it.
inline constexpr char kParameterFile[] = "pgquorum.parameters.conf";

// The problems of a parameter that waits for a restart. A reason follows the first.
inline constexpr char kCannotStart[] = "the server would not start: ";
inline constexpr char kStartUnchecked[] = "the start with this value is being checked";
// In the state directory: copies of that file, from a start that is under way and from the last
// start that succeeded.
inline constexpr char kTrialFile[] = "parameters.trial";
inline constexpr char kLastGoodFile[] = "parameters.good";

inline constexpr std::size_t kMaxParameters = 200;
inline constexpr std::size_t kMaxValueBytes = 1000;

// 55000 for a parameter of one node, or one that pgquorum manages.
Status CheckClusterWide(std::string_view name);

// 42602 unless a configuration file can set it as a custom parameter.
Status CheckCustomName(std::string_view name);

// 22023 for what cannot stand in a configuration file.
Status CheckText(std::string_view value);

// Whether it is a timeout of WAL streams that would end each of them again and again.
bool IsStreamTimeoutTooShort(std::string_view name, int64_t milliseconds);

// 22023 for a number that PostgreSQL accepts but a member cannot start or work with. `number` is
// in the parameter's base unit.
Status CheckNumber(std::string_view name, int64_t number, int64_t wal_segment_mb);

// Whether it only tunes performance, so that pgquorum_admin gains no rights by it. `category` is
// that of pg_settings.
bool IsTuningParameter(std::string_view name, std::string_view category, bool is_string);

}  // namespace pgquorum::parameters

#include "base/pure.h"
