// Every name that registry/settings knows: settings, their aliases, and names that set nothing. All
// names here are in lower case and without the prefix.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace pgquorum::failover {

struct SettingInfo;

inline constexpr std::string_view kSettingPrefix = "pgquorum.";
// pgquorum.minimum_acks plus one.
inline constexpr std::string_view kMinQuorumSize = "min_quorum_size";
// Followed by the name of a region.
inline constexpr std::string_view kRegionKeyPrefix = "cluster.regions.";

// `name` and `text` are terminated.
struct SettingName {
  enum class Kind {
    kNodeSetting,     // the parameter `text` without its prefix
    kClusterSetting,  // the name or an alias of the setting `text`
    kDerived,         // a cluster setting that is stored as another one; `text` describes it
    kParameter,       // an alias of the server's parameter `text`
    kKeyOf,           // sets the setting `text`, with a value of another `form`
    kSameAs,          // a key with its section: the same as the name `text`
    kAlwaysOn,        // for the reason `text`
    kShown,           // a fact of the cluster; `text` says how to change it
    kElsewhere,       // `text` says what to use instead
    kPlanned,         // belongs to the capability `text`
  };
  enum class Form {
    kSame,
    kMode,        // a boolean: whether the setting has the value `on`
    kSwitch,      // a boolean: whether it has any value but `off`
    kSeconds,     // of a number without a unit
    kMegabytes,   // the same
    kHostMemory,  // in GB, of which the setting gets a quarter
    kBitRate,     // Mbps or Gbps, for a setting in Mbps
    kEndpoint,    // HOST:PORT of the interconnect
  };
  std::string_view name;
  Kind kind;
  std::string_view text;
  Form form = Form::kSame;
  const char* on = nullptr;
  const char* off = nullptr;
  double scale = 1;                // kParameter: from a number without a unit to the parameter's
  const char* in_force = nullptr;  // kShown, kPlanned: the one value that is accepted
  bool restricted = false;         // kShown: only to roles that may read all settings
  bool names_parameter = false;    // with the prefix, it is a parameter of the node

  // Whether setting it changes a parameter of one server, which need not be a member.
  bool IsOfNode() const;
};

// Sorted by name.
std::span<const SettingName> SettingNames();
const SettingName* FindSettingName(std::string_view name);
// What is meant by any of our names in any of our sections, such as ha.failover_mode. Unless
// FindSettingName() knows that spelling, it sets nothing.
const SettingName* FindInSection(std::string_view name);

// Settings::All(), and then min_quorum_size.
const std::vector<const SettingInfo*>& ListedSettings();

// Under such a name SHOW gives a bare number.
inline bool NameHasUnit(std::string_view name) {
  return name.ends_with("_ms") || name.ends_with("_s");
}

// The outcome of setting a name of kind kAlwaysOn or a later one, which never changes anything. It
// is ok only for a value that is `unchanged`.
Status CheckFixedName(const SettingName& name, bool unchanged);

struct LineFault {
  bool prevents_start;  // PostgreSQL rejects the line before it loads any library
  std::string advice;
};

// For a line of a configuration file that is meant for pgquorum and cannot take effect. `name` is
// as in the line, in lower case, and `file` is its path.
std::optional<LineFault> CheckFileLine(std::string_view name, std::string_view file = {});

// The length of the start of `text` that may be logged: ALTER SYSTEM, ROLE or DATABASE ends after
// the name of a secret setting. Allocates nothing once Settings::All() has been called.
std::size_t LoggableLength(std::string_view text);

}  // namespace pgquorum::failover

#include "base/pure.h"
