// A name that parses goes into COMMIT PREPARED unescaped.
#include <string>

#include "base/check.h"
#include "sharding/branch.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  for (const char* prefix : {"", "pgquorum-shard-", "pgquorum-shard-1-2-3-"}) {
    const std::string name = prefix + std::string(bytes, bytes + size);
    PGQUORUM_CHECK(!pgquorum::sharding::ParseBranch(name) ||
                   name.find_first_not_of("pgquorum-shard0123456789bcef") == std::string::npos);
  }
  return 0;
}
