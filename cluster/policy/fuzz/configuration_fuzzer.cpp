// A peer's configuration and an administrator's pg_hba.conf against any bytes.
#include <cstddef>
#include <cstdint>
#include <sstream>
#include <string>

#include "base/check.h"
#include "cluster/policy/config_drift.h"
#include "cluster/policy/hba_rules.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum;
  const std::string text(bytes, bytes + size);
  if (const auto config = drift::DecodeNodeConfig(text)) {
    PGQUORUM_CHECK(drift::DecodeNodeConfig(drift::Encode(*config)) == config);
    PGQUORUM_CHECK(drift::Compare({{"a", *config}, {"b", *config}}).empty());
    drift::Compare({{"a", *config}, {"b", {}}});
  }
  const std::vector<std::string> managed = {"local all member reject"};
  const Result<hba::ManagedFile> file = hba::WithManagedLines(text, managed);
  if (!file.ok()) {
    return 0;
  }
  PGQUORUM_CHECK(hba::WithManagedLines(file.value().text, managed).value().text ==
                 file.value().text);
  hba::Rule rule{{{{"host"}}, {{"all"}}, {{"all"}}}, size, ""};
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    rule.fields.push_back({{word, word.size() % 4 == 0}});
  }
  hba::SpellWithoutSecrets(rule);
  static_cast<void>(hba::CheckMembersAdmitted(file.value(), {rule}, managed, {rule}));
  static_cast<void>(
      hba::CheckSessionAdmitted(file.value(), {rule}, {rule}, {"u", "d", "10.0.0.1", true}));
  return 0;
}
