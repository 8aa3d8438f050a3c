#include "cluster/failover/setting_names.h"

#include <algorithm>
#include <array>

#include "cluster/failover/setting_table.h"
#include "cluster/failover/settings.h"

namespace pgquorum::failover {
namespace {

using NameKind = SettingName::Kind;

constexpr char kRemoveLine[] = "remove the line";

constexpr auto kSettingNames = std::to_array<SettingName>({
#include "setting_names.inc"
});

const SettingName* FirstNameFrom(std::string_view name) {
  return std::ranges::lower_bound(kSettingNames, name, {}, &SettingName::name);
}

const SettingName* SettingOfKey(const SettingName& key) {
  return FindSettingName(key.text.substr(kSettingPrefix.size()));
}

// `removal` is how to be rid of the line.
std::string AdviceForCluster(std::string_view name, const std::string& removal) {
  return "It is a setting of the cluster: " + removal + ", and use ALTER SYSTEM SET " +
         std::string(name) + ".";
}

std::string AdviceForLine(const SettingName& name, const std::string& removal) {
  if (name.kind >= NameKind::kAlwaysOn) {
    return "The parameter cannot be changed: " + removal + ".";
  }
  if (!name.IsOfNode()) {
    return AdviceForCluster(name.name, removal);
  }
  const std::string parameter = "\"" + std::string(name.text) + "\"";
  if (removal == kRemoveLine && name.scale == 1 && name.form == SettingName::Form::kSame) {
    return "Name it " + parameter + ".";
  }
  return "It stands for " + parameter + ": " + removal + ", and use ALTER SYSTEM SET " +
         std::string(name.name) + ".";
}

bool EqualsFolded(std::string_view given, std::string_view lower) {
  return std::ranges::equal(given, lower, [](char c, char wanted) {
    return c == wanted || (c >= 'A' && c <= 'Z' && c - 'A' + 'a' == wanted);
  });
}

bool IsSecretName(std::string_view word) {
  const auto is_word = [word](std::string_view name) {
    return EqualsFolded(word, name.substr(kSettingPrefix.size()));
  };
  return EqualsFolded(word, "replication_password") ||
         std::ranges::any_of(Settings::All(), [&](const SettingInfo* setting) {
           return setting->secret &&
                  (is_word(setting->name) || std::ranges::any_of(setting->aliases, is_word));
         });
}

// The words of a statement that may itself stand in a literal or a message, so quotes mean nothing.
class StatementWords {
 public:
  StatementWords(std::string_view text, std::size_t offset) : text_(text), at_(offset) {}

  // Empty at the statement's end.
  std::string_view Next() {
    while (at_ < text_.size() && text_[at_] != ';' && !InWord(text_[at_])) {
      const std::string_view rest = text_.substr(at_);
      const std::size_t end = rest.starts_with("--")   ? rest.find('\n')
                              : rest.starts_with("/*") ? rest.find("*/", 2)
                                                       : 0;
      at_ += std::min(end, rest.size() - 1) + 1;
    }
    const std::size_t start = at_;
    while (at_ < text_.size() && InWord(text_[at_])) {
      ++at_;
    }
    return text_.substr(start, at_ - start);
  }

  // The last part of a name that may have dots.
  std::string_view NextName() {
    for (std::string_view word = Next();; word = Next()) {
      const std::size_t next = text_.find_first_not_of("\" \t\r\n", at_);
      if (word.empty() || next == std::string_view::npos || text_[next] != '.') {
        return word;
      }
    }
  }

  std::size_t offset() const { return at_; }

 private:
  static bool InWord(char c) {
    return c == '_' || (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
  }

  std::string_view text_;
  std::size_t at_;
};

// `words` stand behind ALTER.
bool SetsSecret(StatementWords& words) {
  const std::string_view object = words.Next();
  const auto is_object = [object](std::string_view one) { return EqualsFolded(object, one); };
  if (std::ranges::none_of(std::array{"system", "role", "user", "database"}, is_object)) {
    return false;
  }
  for (std::string_view word = words.Next(); !word.empty(); word = words.Next()) {
    if (EqualsFolded(word, "set") && IsSecretName(words.NextName())) {
      return true;
    }
  }
  return false;
}

}  // namespace

bool SettingName::IsOfNode() const {
  return kind == Kind::kNodeSetting || kind == Kind::kParameter ||
         (kind == Kind::kKeyOf && SettingOfKey(*this)->names_parameter);
}

std::span<const SettingName> SettingNames() {
  return kSettingNames;
}

const SettingName* FindSettingName(std::string_view name) {
  const SettingName* found = FirstNameFrom(name);
  return found != kSettingNames.end() && found->name == name ? found : nullptr;
}

const SettingName* FindInSection(std::string_view name) {
  const std::string_view section = name.substr(0, name.find('.') + 1);
  const SettingName* first = FirstNameFrom(section);
  const bool ours = first != kSettingNames.end() && first->name.starts_with(section);
  return ours ? FindSettingName(name.substr(name.rfind('.') + 1)) : nullptr;
}

const std::vector<const SettingInfo*>& ListedSettings() {
  static const SettingInfo kQuorumSize = [] {
    SettingInfo size;
    size.name = "pgquorum.min_quorum_size";
    size.description = FindSettingName(kMinQuorumSize)->text;
    size.type = SettingType::kInt;
    size.min = 1;
    size.max = Settings::Find("pgquorum.minimum_acks")->max + 1;
    return size;
  }();
  static const std::vector<const SettingInfo*> kListed = [] {
    std::vector<const SettingInfo*> listed = Settings::All();
    listed.push_back(&kQuorumSize);
    return listed;
  }();
  return kListed;
}

Status CheckFixedName(const SettingName& name, bool unchanged) {
  if (unchanged && (name.kind == NameKind::kAlwaysOn || name.in_force != nullptr)) {
    return Status::Ok();
  }
  const std::string parameter = "parameter \"" + std::string(name.name) + "\"";
  const std::string text(name.text);
  if (name.kind == NameKind::kPlanned) {
    return Status::Error("0A000", parameter + " is not supported yet")
        .WithDetail("It needs " + text + ", which this version of pgquorum does not have.");
  }
  if (name.kind != NameKind::kAlwaysOn) {
    return Status::Error("55P02", parameter + " cannot be changed").WithHint(text);
  }
  return Status::Error("55P02", parameter + " is always on").WithDetail(text);
}

std::optional<LineFault> CheckFileLine(std::string_view name, std::string_view file) {
  // PostgreSQL's files allow one dot in a name, and need it in one that they do not know.
  const bool prevents_start = std::ranges::count(name, '.') != 1;
  const std::string removal = !prevents_start && file.ends_with("/postgresql.auto.conf")
                                  ? "run ALTER SYSTEM RESET " + std::string(name) + " on this node"
                                  : kRemoveLine;
  const bool prefixed = name.starts_with(kSettingPrefix);
  name.remove_prefix(prefixed ? kSettingPrefix.size() : 0);
  if (name.starts_with(kRegionKeyPrefix)) {
    return LineFault{prevents_start, AdviceForCluster(name, removal)};
  }
  const SettingName* found = FindSettingName(name);
  found = found != nullptr ? found : FindInSection(name);
  if (found == nullptr || (prefixed && found->names_parameter && found->name == name)) {
    return std::nullopt;
  }
  found = found->kind == NameKind::kSameAs ? FindSettingName(found->text) : found;
  return LineFault{prevents_start, AdviceForLine(*found, removal)};
}

std::size_t LoggableLength(std::string_view text) {
  constexpr std::string_view kAlter = "alter";
  for (std::size_t at = 0; at < text.size(); ++at) {
    if ((text[at] | 0x20) != kAlter[0] || !EqualsFolded(text.substr(at, kAlter.size()), kAlter)) {
      continue;
    }
    StatementWords words(text, at + kAlter.size());
    if (SetsSecret(words)) {
      return words.offset();
    }
    // The last word may begin a statement: "SELECT 'alter', $$ALTER SYSTEM".
    at = std::max(at + 1, words.offset() - kAlter.size()) - 1;
  }
  return text.size();
}

}  // namespace pgquorum::failover

#include "base/pure.h"
