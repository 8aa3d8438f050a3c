// Pruning: taking the versions that nobody will see off one page, without a look at any index.
//
// A root slot stays, since index entries name it: it redirects to the oldest member that is left of
// its HOT chain, or is dead until a vacuum has removed those entries. A version whose large values
// go with it stays until a vacuum has freed them.
#pragma once

#include <bitset>
#include <span>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/tx/visibility.h"

namespace pgquorum::fusion {

// Adds the large values that no other version has, if the version is dead and nobody can read them.
Status AddValuesToFree(std::string_view version, Scn horizon, Visibility& visibility,
                       std::vector<ChainLink>& values);

class PagePruning {
 public:
  // An update looks only at what updates and deletions have left, which needs few lookups.
  enum class Depth : uint8_t { kChangedRows, kAllRows };

  // The page stays latched from here to Apply(). `freed`: large values that are gone.
  Status Plan(const char* page, Depth depth, Scn horizon, Visibility& visibility,
              std::span<const ChainLink> freed = {});
  std::size_t removed() const { return gone_.count(); }
  // If removed() is not 0.
  void Apply(PageChange& change, uint32_t block) const;

 private:
  std::bitset<kMaxSlots + 1> gone_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
