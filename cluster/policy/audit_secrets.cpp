#include "cluster/policy/audit_secrets.h"

#include <algorithm>
#include <array>

#include "cluster/failover/setting_table.h"
#include "cluster/failover/settings.h"

#include "base/pure.h"

namespace pgquorum::audit {
namespace {

constexpr std::string_view kHiddenArgument = "(hidden)";
constexpr std::string_view kArgumentSeparator = ", ";

// Names, numbers, switches, and the texts that a view shows to monitoring roles anyway.
constexpr auto kHarmlessArguments = std::to_array<std::string_view>({"accept_loss",
                                                                     "address",
                                                                     "at",
                                                                     "channel",
                                                                     "check_only",
                                                                     "chunk_id",
                                                                     "cluster",
                                                                     "condition",
                                                                     "confirm",
                                                                     "database",
                                                                     "directory",
                                                                     "duration",
                                                                     "encrypt",
                                                                     "force",
                                                                     "from_nodes",
                                                                     "has_password",
                                                                     "hosts",
                                                                     "id",
                                                                     "if_exists",
                                                                     "job_id",
                                                                     "kind",
                                                                     "label",
                                                                     "lifetime",
                                                                     "location",
                                                                     "login",
                                                                     "lost_chunks",
                                                                     "lsn",
                                                                     "message",
                                                                     "method",
                                                                     "name",
                                                                     "node",
                                                                     "nodes",
                                                                     "notify",
                                                                     "or_replace",
                                                                     "outcome",
                                                                     "pending_for",
                                                                     "pinned",
                                                                     "ports",
                                                                     "power_on",
                                                                     "public_key",
                                                                     "reason",
                                                                     "relation",
                                                                     "repeat_interval",
                                                                     "resolve_after",
                                                                     "role",
                                                                     "severity",
                                                                     "shard_groups",
                                                                     "skip_down",
                                                                     "stanza",
                                                                     "starttls",
                                                                     "strategy",
                                                                     "tag",
                                                                     "target",
                                                                     "tls",
                                                                     "to_node",
                                                                     "ttl",
                                                                     "unreachable_for",
                                                                     "weight",
                                                                     "workload_type"});

bool ChangesSetting(std::string_view action) {
  return action == "alter_system" || action == "alter_system_on_node" || action == "set_parameter";
}

// A cluster setting that only a superuser may change names a program.
bool IsPlainSetting(std::string name, const PlainParameters& plain) {
  for (char& c : name) {
    c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  const failover::SettingInfo* setting = failover::Settings::Find(name);
  return setting == nullptr ? plain.contains(name)
                            : !setting->secret && (!setting->superuser ||
                                                   setting->type != failover::SettingType::kString);
}

// A URL may hold a password, or be one.
bool LooksLikeLogin(std::string_view value) {
  return value.find("://") != std::string_view::npos ||
         value.find("password=") != std::string_view::npos;
}

// Writes the arguments of one call. That which names a setting comes before its values.
class ArgumentWriter {
 public:
  ArgumentWriter(std::string_view action, const PlainParameters& plain)
      : action_(action), plain_(plain), shows_values_(action == "set_node_tag") {}

  // Returns whether the value is shown.
  bool Add(std::string_view name, std::string_view value) {
    if (name == "name" && ChangesSetting(action_)) {
      shows_values_ = IsPlainSetting(std::string(value), plain_);
    }
    const bool is_value = name == "value" || name == "old" || name == "new";
    const bool shown =
        !LooksLikeLogin(value) &&
        (is_value ? shows_values_ : std::ranges::count(kHarmlessArguments, name) != 0);
    text_.append(text_.empty() ? "" : kArgumentSeparator).append(name).append("=");
    text_.append(shown ? value : kHiddenArgument);
    return shown;
  }

  const std::string& text() const { return text_; }

 private:
  std::string_view action_;
  const PlainParameters& plain_;
  bool shows_values_;
  std::string text_;
};

// The length of the name if `text` begins with "name=", or else 0.
std::size_t ArgumentNameLength(std::string_view text) {
  const std::size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz_");
  return end != std::string_view::npos && text[end] == '=' ? end : 0;
}

std::string_view FirstArgument(std::string_view text) {
  std::size_t end = text.find(kArgumentSeparator);
  while (end != std::string_view::npos &&
         ArgumentNameLength(text.substr(end + kArgumentSeparator.size())) == 0) {
    end = text.find(kArgumentSeparator, end + 1);
  }
  return text.substr(0, end);
}

std::string WithoutSecrets(std::string_view action, std::string_view text,
                           const PlainParameters& plain) {
  if (!text.empty() && ArgumentNameLength(text) == 0) {
    return std::string(kHiddenArgument);
  }
  ArgumentWriter writer(action, plain);
  while (!text.empty()) {
    const std::string_view argument = FirstArgument(text);
    const std::size_t length = ArgumentNameLength(argument);
    const std::string_view value = argument.substr(length + 1);
    if (!writer.Add(argument.substr(0, length), value) && value != kHiddenArgument) {
      break;
    }
    text.remove_prefix(std::min(text.size(), argument.size() + kArgumentSeparator.size()));
  }
  return writer.text();
}

}  // namespace

std::string ArgumentsText(std::string_view action, const Arguments& arguments,
                          const PlainParameters& plain) {
  ArgumentWriter writer(action, plain);
  for (const auto& [name, value] : arguments) {
    writer.Add(name, value);
  }
  return writer.text();
}

void HideSecrets(failover::AuditEvent& event, const PlainParameters& plain) {
  event.arguments = WithoutSecrets(event.action, event.arguments, plain);
  failover::Change& change = event.change;
  const bool hides_values = event.action.ends_with("_fence_agent") ||
                            (ChangesSetting(event.action) && !IsPlainSetting(change.object, plain));
  for (std::string* value : {&change.old_value, &change.new_value}) {
    if (!value->empty() && (hides_values || LooksLikeLogin(*value))) {
      *value = failover::kHiddenValue;
    }
  }
}

}  // namespace pgquorum::audit
