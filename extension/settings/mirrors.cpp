#include "extension/settings/mirrors.h"

#include "cluster/failover/setting_names.h"
#include "cluster/failover/setting_table.h"
#include "cluster/raft_options.h"
#include "pgcommon/settings_memory.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
}

#include <array>
#include <span>
#include <utility>

#include "extension/settings/configuration_keys.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/installed_version.h"

namespace pgquorum::settings::mirrors {
namespace {

using failover::kSettingPrefix;
using failover::SettingInfo;
using failover::SettingName;
using failover::SettingType;

constexpr int kMirrorFlags = GUC_NO_RESET_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE;
constexpr std::size_t kMaxMirrors = 512;

struct Mirror {
  const SettingName* name;          // never of kind kSameAs
  const config_generic* parameter;  // that it shows; null: a key, or what the worker publishes
  config_generic* listed;           // its own record, if pg_settings lists it
  union {
    char* text;
    bool flag;
    int integer;
    double real;
  } variable;
};
std::array<Mirror, kMaxMirrors> g_mirrors;
std::size_t g_mirror_count = 0;

// One of failover::ListedSettings(), at the same index.
struct Listed {
  config_generic* record;
  config_int* overridden;  // the node's parameter that this setting replaces, or null
};
std::array<Listed, std::tuple_size_v<shared::SettingNumbers>> g_listed;
std::size_t g_listed_count = 0;
uint64_t g_refreshed = 0;  // the sequence of the numbers that the variables hold
bool g_unlisted = false;
const decltype(shared::SettingsMemory::numbers)* g_published = nullptr;

template <typename Record>
Record& As(config_generic* record) {
  return *reinterpret_cast<Record*>(record);
}

config_generic* FindRecord(std::string_view name) {
  return const_cast<config_generic*>(compat::FindSetting(name.data()));
}

// Empty until the worker has published.
const char* PublishedValue(std::string_view name) {
  static shared::ShownSettings values;
  static uint64_t sequence = 0;
  const auto& published = shmem::SettingsMemory().shown;
  if (const uint64_t now = published.sequence(); now != sequence && published.Read(values)) {
    sequence = now;
  }
  for (const char* entry = values.data(); *entry != '\0';) {
    const char* value = entry + strlen(entry) + 1;
    if (entry == name) {
      return value;
    }
    entry = value + strlen(value) + 1;
  }
  return "";
}

const char* ShowParameter(const SettingName& name, const config_generic& parameter) {
  if (name.name == "parallel_workers" && guc::parallel_workers > 0) {
    return psprintf("%d", guc::parallel_workers);
  }
  if (name.scale != 1) {
    return psprintf("%.15g",
                    strtod(GetConfigOption(parameter.name, false, false), nullptr) / name.scale);
  }
  return (parameter.flags & GUC_SUPERUSER_ONLY) != 0
             ? GetConfigOption(parameter.name, false, false)
             : GetConfigOptionByName(parameter.name, nullptr, false);
}

// Must not raise: pg_settings calls it for every role, also for the mirrors that it leaves out.
const char* ShowMirror(const Mirror& mirror) {
  if (mirror.name->kind == SettingName::Kind::kKeyOf) {
    return ShowKey(*mirror.name);
  }
  if (mirror.parameter != nullptr) {
    return ShowParameter(*mirror.name, *mirror.parameter);
  }
  const char* value = MyProc == nullptr ? "" : PublishedValue(mirror.name->name);
  if (mirror.listed != nullptr && mirror.listed->vartype == PGC_STRING) {
    As<config_string>(mirror.listed).reset_val = const_cast<char*>(value);  // never freed
  }
  return value;
}

// A show hook has no argument, so each mirror needs a function of its own.
template <std::size_t... kIndexes>
constexpr std::array<GucShowHook, kMaxMirrors> ShowHooks(std::index_sequence<kIndexes...> /*all*/) {
  return {[] { return ShowMirror(g_mirrors[kIndexes]); }...};
}

std::pair<Mirror*, GucShowHook> NewMirror(const SettingName& name) {
  static constexpr auto kHooks = ShowHooks(std::make_index_sequence<kMaxMirrors>());
  PGQUORUM_CHECK(g_mirror_count < kMaxMirrors);
  const std::size_t index = g_mirror_count++;
  g_mirrors[index].name = &name;
  return {&g_mirrors[index], kHooks[index]};
}

// Takes the place of a placeholder, which would show a value that is not in force.
void DefineHidden(const char* spelling, const SettingName& given) {
  if (GetConfigOption(spelling, true, false) != nullptr) {
    if ((GetConfigOptionFlags(spelling, true) & GUC_CUSTOM_PLACEHOLDER) == 0) {
      return;
    }
    // The server warns that the value is lost. Sessions get that warning; workers would repeat it.
    if (IsUnderPostmaster && MyProcPort == nullptr) {
      auto& placeholder = As<config_string>(FindRecord(spelling));
      *placeholder.variable = placeholder.reset_val = nullptr;
    }
  }
  const SettingName& name =
      given.kind == SettingName::Kind::kSameAs ? *failover::FindSettingName(given.text) : given;
  const auto [mirror, show] = NewMirror(name);
  bool restricted = name.restricted;
  if (name.kind == SettingName::Kind::kParameter) {
    mirror->parameter = FindRecord(name.text);
    restricted = (mirror->parameter->flags & GUC_SUPERUSER_ONLY) != 0;
  } else if (name.kind == SettingName::Kind::kClusterSetting) {
    restricted = failover::Settings::Find(name.text)->superuser;
  }
  DefineCustomStringVariable(spelling, "Shows a setting of pgquorum.", nullptr,
                             &mirror->variable.text, "", PGC_INTERNAL,
                             kMirrorFlags | GUC_NO_SHOW_ALL | (restricted ? GUC_SUPERUSER_ONLY : 0),
                             nullptr, nullptr, show);
}

template <typename T>
bool RefuseFileLine(T* /*value*/, void** /*extra*/, GucSource source) {
  if (source == PGC_S_DEFAULT) {
    return true;
  }
  GUC_check_errcode(ERRCODE_CANT_CHANGE_RUNTIME_PARAM);
  GUC_check_errdetail("A setting of the cluster cannot be set in a file.");
  GUC_check_errhint("Use ALTER SYSTEM.");
  return false;
}

const config_enum_entry* EnumOptions(const SettingInfo& setting) {
  auto* options = static_cast<config_enum_entry*>(MemoryContextAllocZero(
      TopMemoryContext, (setting.words.size() + 1) * sizeof(config_enum_entry)));
  for (std::size_t i = 0; i < setting.words.size(); ++i) {
    options[i] = {setting.words[i].data(), static_cast<int>(i), false};
  }
  return options;
}

// Its context is sighup, because tools change no internal parameter. Sizes exceed PostgreSQL's
// integers, and are strings.
config_generic* DefineListed(const SettingInfo& setting, const std::string& boot_text) {
  constexpr const char* kLong = "A setting of the cluster: ALTER SYSTEM changes it on all nodes.";
  const char* name = setting.name.data();
  const char* text = setting.description.data();
  const double boot = setting.NumberOf(boot_text);
  const int flags = kMirrorFlags | (setting.superuser ? GUC_SUPERUSER_ONLY : 0);
  const auto [mirror, show] =
      NewMirror(*failover::FindSettingName(setting.name.substr(kSettingPrefix.size())));
  auto& variable = mirror->variable;
  switch (setting.unit == "B" ? SettingType::kString : setting.type) {
    case SettingType::kBool:
      DefineCustomBoolVariable(name, text, kLong, &variable.flag, boot != 0, PGC_SIGHUP, flags,
                               RefuseFileLine<bool>, nullptr, show);
      break;
    case SettingType::kInt: {
      const int unit = setting.unit.empty() ? 0 : setting.unit == "s" ? GUC_UNIT_S : GUC_UNIT_MS;
      PGQUORUM_CHECK(setting.max <= INT_MAX);
      DefineCustomIntVariable(name, text, kLong, &variable.integer, static_cast<int>(boot),
                              static_cast<int>(setting.min), static_cast<int>(setting.max),
                              PGC_SIGHUP, flags | unit, RefuseFileLine<int>, nullptr, show);
      break;
    }
    case SettingType::kReal:
      DefineCustomRealVariable(name, text, kLong, &variable.real, boot, setting.min, setting.max,
                               PGC_SIGHUP, flags, RefuseFileLine<double>, nullptr, show);
      break;
    case SettingType::kEnum:
      variable.integer = static_cast<int>(boot);
      DefineCustomEnumVariable(name, text, kLong, &variable.integer, variable.integer,
                               EnumOptions(setting), PGC_SIGHUP, flags, RefuseFileLine<int>,
                               nullptr, show);
      break;
    case SettingType::kString:
      DefineCustomStringVariable(name, text, kLong, &variable.text,
                                 MemoryContextStrdup(TopMemoryContext, boot_text.c_str()),
                                 PGC_SIGHUP, flags, RefuseFileLine<char*>, nullptr, show);
      break;
  }
  return mirror->listed = FindRecord(setting.name);
}

// A reload compares the files with the variable, to see whether a restart is pending.
bool RestoreOwnValues(int* /*value*/, void** /*extra*/, GucSource /*source*/) {
  for (const Listed& listed : std::span(g_listed).first(g_listed_count)) {
    if (listed.overridden != nullptr) {
      *listed.overridden->variable = listed.overridden->reset_val;
    }
  }
  g_refreshed = 0;
  return true;
}

// An error here ends the postmaster, so no C++ object leaks.
void DefineListedSettings() {
  std::vector<failover::SettingText> defaults = consensus::WithFallbacks({}, {}).List();
  defaults.emplace_back().value = std::to_string(2);  // min_quorum_size, with three data nodes
  for (const SettingInfo* setting : failover::ListedSettings()) {
    PGQUORUM_CHECK(g_listed_count < g_listed.size());
    Listed& listed = g_listed[g_listed_count];
    listed.record = DefineListed(*setting, defaults[g_listed_count++].value);
    if (!setting->fallback.empty() && setting->type == SettingType::kInt) {
      listed.overridden = &As<config_int>(FindRecord(setting->fallback));
      listed.overridden->check_hook = RestoreOwnValues;
    }
  }
}

template <typename Record>
void Store(config_generic* record, double number) {
  auto& typed = As<Record>(record);
  *typed.variable = typed.reset_val = static_cast<decltype(typed.reset_val)>(number);
  // Without a hook, SHOW adds a unit and pg_settings does not.
  if (!failover::NameHasUnit(record->name)) {
    typed.show_hook = nullptr;  // lint: allow(hook) of our own parameter
  }
}

void Store(const Listed& listed, double number) {
  if (listed.record->vartype == PGC_BOOL) {
    Store<config_bool>(listed.record, number);
  } else if (listed.record->vartype == PGC_INT) {
    Store<config_int>(listed.record, number);
  } else if (listed.record->vartype == PGC_REAL) {
    Store<config_real>(listed.record, number);
  } else if (listed.record->vartype == PGC_ENUM) {
    Store<config_enum>(listed.record, number);
  }
  if (listed.overridden != nullptr) {
    *listed.overridden->variable = static_cast<int>(number);
  }
}

[[gnu::noinline]] void StorePublishedNumbers() {
  g_published = &shmem::SettingsMemory().numbers;
  const uint64_t sequence = g_published->sequence();
  if (shared::SettingNumbers numbers; g_published->Read(numbers)) {
    for (std::size_t i = 0; i < g_listed_count; ++i) {
      Store(g_listed[i], numbers[i]);
    }
    g_refreshed = sequence;
  }
}

[[gnu::noinline]] void ToggleListing() {
  g_unlisted = !g_unlisted;
  for (const Listed& listed : std::span(g_listed).first(g_listed_count)) {
    listed.record->flags ^= GUC_NO_SHOW_ALL;
  }
}

// Release 0.2.0's system.settings adds all our rows of pg_settings to those of the cluster.
[[gnu::noinline]] bool ReadsFormerView(const PlannedStmt& plan) {
  for (int i = 0; i < list_length(plan.rtable); ++i) {
    const auto* entry = list_nth_node(RangeTblEntry, plan.rtable, i);
    // Compares ids, as a view can be dropped under a cursor.
    if (entry->relkind == RELKIND_VIEW &&
        entry->relid == get_relname_relid("settings", get_namespace_oid("system", true))) {
      return pg::InstalledVersion() == "0.2.0";
    }
  }
  return false;
}

}  // namespace

void DefineForNode() {
  for (const SettingName& name : failover::SettingNames()) {
    if (name.IsOfNode() && name.kind != SettingName::Kind::kNodeSetting) {
      DefineHidden(name.name.data(), name);
    }
  }
}

void DefineForCluster() {
  using enum SettingName::Kind;
  DefineListedSettings();
  for (const SettingName& name : failover::SettingNames()) {
    if (!name.IsOfNode() && name.kind != kElsewhere && name.kind != kPlanned) {
      DefineHidden(name.name.data(), name);
    }
    if (name.kind == kClusterSetting) {
      DefineHidden(psprintf("%s%s", kSettingPrefix.data(), name.name.data()), name);
    }
  }
}

bool Refresh(const PlannedStmt* plan) {
  if (g_listed_count == 0) {
    return false;
  }
  if (unlikely(g_published == nullptr || g_published->sequence() != g_refreshed)) {
    StorePublishedNumbers();
  }
  // A view has an entry of its own beside those that it reads.
  const bool unlisted = plan != nullptr && list_length(plan->rtable) > 1 && ReadsFormerView(*plan);
  if (unlikely(g_unlisted != unlisted)) {
    ToggleListing();
  }
  return unlisted;
}

config_generic* RecordOf(const char* name) {
  if (FindRecord(name) == nullptr) {
    auto* variable = static_cast<char**>(MemoryContextAllocZero(TopMemoryContext, sizeof(char*)));
    DefineCustomStringVariable(name, "Has no effect.", nullptr, variable, "", PGC_INTERNAL,
                               kMirrorFlags | GUC_NO_SHOW_ALL, nullptr, nullptr, nullptr);
  }
  return FindRecord(name);
}

const char* RealParameter(const char* name) {
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (const config_generic* setting : std::span(settings, static_cast<std::size_t>(count))) {
    if (pg_strcasecmp(setting->name, name) == 0) {
      const bool mirror =
          setting->group == CUSTOM_OPTIONS && (setting->flags & kMirrorFlags) == kMirrorFlags;
      return mirror || (setting->flags & GUC_CUSTOM_PLACEHOLDER) != 0 ? nullptr : setting->name;
    }
  }
  return nullptr;
}

}  // namespace pgquorum::settings::mirrors
