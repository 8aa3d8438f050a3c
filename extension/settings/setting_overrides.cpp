// Keeps the parameters that failover depends on at their required values, wherever the
// configuration sets them (docs/reference/parameters.md).
//
// Each gets a check hook that replaces the value before PostgreSQL applies it. A source of higher
// priority would not do: the worker changes some of them by reloads, and a parameter that needs a
// restart would show as pending for ever.
#include "pgcommon/pg.h"

extern "C" {
#include "access/parallel.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
}

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/managed_block.h"
#include "base/storage/files.h"
#include "cluster/failover/setting_names.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/start_guard.h"
#include "extension/boot/member_defaults.h"
#include "extension/settings/setting_overrides.h"
#include "extension/settings/managed_settings.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"

namespace pgquorum::settings {

namespace {

struct Override {
  const char* name;
  const char* value;                 // null: what pgquorum.conf says, if anything
  const char* instead_of = nullptr;  // null: of every other value
  bool unless_ours = false;          // pgquorum.conf may name another value
};

constexpr std::array kOverrides = {
    Override{"primary_conninfo", nullptr},
    Override{"primary_slot_name", nullptr},
    Override{"synchronous_standby_names", nullptr},
    Override{"pgquorum.sync_generation", nullptr},
    Override{"wal_retrieve_retry_interval", nullptr},
    Override{"fsync", "on"},
    Override{"full_page_writes", "on"},
    Override{"hot_standby", "on"},
    Override{"idle_replication_slot_timeout", "0"},  // standbys keep idle slots for the members
    Override{"promote_trigger_file", ""},
    Override{"recovery_end_command", ""},
    Override{"recovery_min_apply_delay", "0", nullptr, true},
    Override{"recovery_target", ""},
    Override{"recovery_target_lsn", ""},
    Override{"recovery_target_name", ""},
    Override{"recovery_target_time", ""},
    Override{"recovery_target_timeline", "latest"},
    Override{"recovery_target_xid", ""},
    Override{"restore_command", "", nullptr, true},
    // The cluster copies slots itself, and holds decoding back until a quorum has the WAL.
    Override{"sync_replication_slots", "off"},
    Override{"synchronized_standby_slots", ""},
    Override{boot::kStartGuardSetting, ""},
    Override{"wal_log_hints", "on"},  // only without data checksums
    // With 0 a standby never reports its position, and commits wait for ever.
    Override{"wal_receiver_status_interval", "1s", "0"},
};

// By index in kOverrides; null where the override does not apply to this server.
std::array<const config_generic*, kOverrides.size()> g_overridden = {};

template <typename T>
using CheckHook = bool (*)(T*, void**, GucSource);

template <typename T>
std::array<CheckHook<T>, kOverrides.size()> g_next_check = {};

const char* NodeConfigPath() {
  return psprintf("%s/%s", DataDir, identity::kNodeConfigFile);
}

// Null: any value will do. Allocates in the memory context of the reload.
const char* RequiredValue(std::size_t index, GucSource source) {
  const Override& rule = kOverrides[index];
  if ((rule.value != nullptr && !rule.unless_ours) || source != PGC_S_FILE) {
    return rule.value;
  }
  ConfigVariable* head = nullptr;
  ConfigVariable* tail = nullptr;
  ParseConfigFile(NodeConfigPath(), false, nullptr, 0, 0, DEBUG2, &head, &tail);
  const char* value = rule.value;
  for (const ConfigVariable* line = head; line != nullptr; line = line->next) {
    if (line->name != nullptr && strcmp(line->name, rule.name) == 0) {
      value = line->value;
    }
  }
  return value;
}

int IntegerOf(std::size_t index, const char* text) {
  int value = -1;
  parse_int(text, &value, g_overridden[index]->flags, nullptr);
  return value;
}

// Whether the value `text` gives way to `required`.
bool IsReplaced(std::size_t index, const char* text, const char* required) {
  if (required == nullptr) {
    return false;
  }
  const char* instead_of = kOverrides[index].instead_of;
  bool on = false;
  switch (g_overridden[index]->vartype) {
    case PGC_BOOL:
      return parse_bool(text, &on) && on != (strcmp(required, "on") == 0);
    case PGC_INT:
      return instead_of != nullptr ? IntegerOf(index, text) == IntegerOf(index, instead_of)
                                   : IntegerOf(index, text) != IntegerOf(index, required);
    default:
      return strcmp(text, required) != 0;
  }
}

void Replace(std::size_t /*index*/, bool* value, const char* required) {
  *value = strcmp(required, "on") == 0;
}

void Replace(std::size_t index, int* value, const char* required) {
  const char* instead_of = kOverrides[index].instead_of;
  if (instead_of == nullptr || *value == IntegerOf(index, instead_of)) {
    *value = IntegerOf(index, required);
  }
}

void Replace(std::size_t /*index*/, char** value, const char* required) {
  compat::ReplaceSettingText(value, required);
}

const char* Location(const ConfigVariable& line) {
  return psprintf("\"%s\" in file \"%s\" line %d", line.name, line.filename, line.sourceline);
}

// Warns once, and not at each of the reloads that the worker asks for.
void WarnOnce(const char* message, std::string& now, const std::string& before,
              const char* hint = nullptr) {
  now.append(message).append("\n");
  if (before.find(message) == std::string::npos) {
    ereport(WARNING,
            (errmsg_internal("pgquorum: %s", message), hint == nullptr ? 0 : errhint("%s", hint)));
  }
}

// For a line that names a setting of pgquorum in a way that a file cannot.
void WarnOfFault(const ConfigVariable& line, std::string& now, const std::string& before) {
  static std::optional<failover::LineFault> fault;  // static: the calls below may raise
  const char* name = asc_tolower(line.name, strlen(line.name));
  pg::ErrorText ignored;
  if (pg::Attempt([&] { fault = failover::CheckFileLine(name, line.filename); }, ignored) &&
      fault) {
    const char* outcome =
        fault->prevents_start ? "will keep this server from starting" : "has no effect";
    WarnOnce(psprintf("parameter %s %s", Location(line), outcome), now, before,
             fault->advice.c_str());
  }
}

std::vector<std::string> LinesBehindBlock(const ConfigVariable* head) {
  const Result<std::string> read =
      identity::ReadFile(boot::UserConfigFile(), std::size_t{16} << 20);
  const std::string text = read.ok() ? read.value() : "";
  std::vector<managed_block::Line> lines;
  for (const ConfigVariable* line = head; line != nullptr; line = line->next) {
    const std::string file = line->name == nullptr ? "" : line->filename;
    if (file.empty() || file.starts_with(std::string(DataDir) + "/pgquorum.")) {
      continue;
    }
    std::string name = line->name;
    std::ranges::transform(name, name.begin(), [](unsigned char c) { return pg_ascii_tolower(c); });
    lines.push_back(
        {name, line->value, file + ":" + std::to_string(line->sourceline),
         file == boot::UserConfigFile() &&
             managed_block::Contains(text, static_cast<std::size_t>(line->sourceline))});
  }
  return managed_block::OverriddenLines(lines, text);
}

void WarnOfLinesBehindBlock(const ConfigVariable* head, std::string& now,
                            const std::string& before) {
  static std::vector<std::string> sentences;  // static: the calls below may raise
  pg::ErrorText ignored;
  if (pg::Attempt([&] { sentences = LinesBehindBlock(head); }, ignored)) {
    for (const std::string& sentence : sentences) {
      WarnOnce(sentence.c_str(), now, before);
    }
  }
}

// Names the user's lines that have no effect, or that would keep the server from starting.
void ReportOverriddenLines() {
  static std::string reported;
  static std::string now;
  now.clear();
  ConfigVariable* head = nullptr;
  ConfigVariable* tail = nullptr;
  ParseConfigFile(ConfigFileName, false, nullptr, 0, 0, DEBUG2, &head, &tail);
  ParseConfigFile(PG_AUTOCONF_FILENAME, false, nullptr, 0, 0, DEBUG2, &head, &tail);
  const ConfigVariable* libraries = nullptr;
  for (const ConfigVariable* line = head; line != nullptr; line = line->next) {
    if (line->name == nullptr ||
        std::string_view(line->filename).ends_with(std::string("/") + identity::kNodeConfigFile)) {
      continue;
    }
    WarnOfFault(*line, now, reported);
    if (pg_strcasecmp(line->name, "shared_preload_libraries") == 0) {
      libraries = line;
    }
    for (std::size_t i = 0; i < kOverrides.size(); ++i) {
      if (g_overridden[i] != nullptr && pg_strcasecmp(line->name, kOverrides[i].name) == 0 &&
          IsReplaced(i, line->value, RequiredValue(i, PGC_S_FILE))) {
        WarnOnce(psprintf("parameter %s is overridden on a cluster member", Location(*line)), now,
                 reported);
      }
    }
  }
  WarnOfLinesBehindBlock(head, now, reported);
  if (libraries != nullptr && !managed_settings::ListsPgquorum(libraries->value)) {
    WarnOnce(psprintf("parameter %s lacks pgquorum, without which this server will not start",
                      Location(*libraries)),
             now, reported);
  }
  reported = now;
}

template <std::size_t kIndex, typename T>
bool CheckOverridden(T* value, void** extra, GucSource source) {
  // A parallel worker takes over its leader's values, which have passed this check.
  if (!InitializingParallelWorker) {
    if (const char* required = RequiredValue(kIndex, source)) {
      Replace(kIndex, value, required);
    }
  }
  // pgquorum.conf always sets the first parameter, so this runs at every reload.
  if (kIndex == 0 && !IsUnderPostmaster && source == PGC_S_FILE) {
    ReportOverriddenLines();
  }
  const CheckHook<T> next = g_next_check<T>[kIndex];
  return next == nullptr || next(value, extra, source);
}

template <std::size_t kIndex, typename Setting, typename T>
void HookSetting(const config_generic* found) {
  auto* setting = reinterpret_cast<Setting*>(const_cast<config_generic*>(found));
  g_next_check<T>[kIndex] = std::exchange(setting->check_hook, CheckOverridden<kIndex, T>);
}

template <std::size_t kIndex>
void InstallOverride() {
  const Override& rule = kOverrides[kIndex];
  const config_generic* found = compat::FindSetting(rule.name);
  if (found == nullptr || (strcmp(rule.name, "wal_log_hints") == 0 && DataChecksumsEnabled())) {
    return;
  }
  g_overridden[kIndex] = found;
  if (found->vartype == PGC_BOOL) {
    HookSetting<kIndex, config_bool, bool>(found);
  } else if (found->vartype == PGC_INT) {
    HookSetting<kIndex, config_int, int>(found);
  } else {
    HookSetting<kIndex, config_string, char*>(found);
  }
  // The caller reads the files again; a default or the command line is corrected here.
  if (found->source != PGC_S_FILE &&
      IsReplaced(kIndex, GetConfigOption(rule.name, false, false), rule.value)) {
    ereport(WARNING,
            (errmsg("pgquorum: parameter \"%s\" is overridden on a cluster member", rule.name)));
    SetConfigOption(rule.name, rule.value, PGC_POSTMASTER, PGC_S_OVERRIDE);
  }
}

template <std::size_t... kIndexes>
void InstallOverrides(std::index_sequence<kIndexes...> /*indexes*/) {
  (InstallOverride<kIndexes>(), ...);
}

}  // namespace

void InstallSettingOverrides() {
  InstallOverrides(std::make_index_sequence<kOverrides.size()>());
}

}  // namespace pgquorum::settings
