#include "cachefusion/page/hot_chain.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

bool IsHeapOnly(std::string_view version) {
  return !version.empty() && (HeaderOfVersion(version).marks & kVersionHeapOnly) != 0;
}

// Where the slot leads, whatever is there.
SlotNumber LinkOf(const char* page, SlotNumber slot) {
  const std::string_view version = VersionAt(page, slot);
  if (version.empty()) {
    return RedirectOf(page, slot);
  }
  const VersionHeader header = HeaderOfVersion(version);
  return (header.marks & kVersionHotUpdated) != 0 ? header.next.slot : SlotNumber{0};
}

}  // namespace

bool IsRoot(const char* page, SlotNumber slot) {
  return StateOfSlot(page, slot) != SlotState::kUnused && !IsHeapOnly(VersionAt(page, slot));
}

SlotNumber FirstMember(const char* page, SlotNumber root) {
  const std::string_view version = VersionAt(page, root);
  if (version.empty()) {
    return NextMember(page, root);
  }
  return IsHeapOnly(version) ? SlotNumber{0} : root;
}

SlotNumber NextMember(const char* page, SlotNumber member) {
  const SlotNumber next = LinkOf(page, member);
  return IsHeapOnly(VersionAt(page, next)) ? next : SlotNumber{0};
}

// The bound ends a circle on a damaged page.
HotChain::HotChain(const char* page, SlotNumber root) {
  for (SlotNumber slot = FirstMember(page, root); slot != 0 && count_ < members_.size();
       slot = NextMember(page, slot)) {
    members_[count_++] = slot;
  }
}

RootMap RootsOf(const char* page) {
  RootMap roots = {};
  for (SlotNumber root = 1; root <= SlotCount(page); ++root) {
    for (SlotNumber slot = FirstMember(page, root); slot != 0 && roots[slot] == 0;
         slot = NextMember(page, slot)) {
      roots[slot] = root;
    }
  }
  return roots;
}

void HotChainCopy::Assign(const char* page, SlotNumber root) {
  members_.clear();
  bytes_.clear();
  if (page == nullptr) {
    return;
  }
  const HotChain chain(page, root);
  for (const SlotNumber slot : chain.members()) {
    const std::string_view version = VersionAt(page, slot);
    members_.push_back({slot, bytes_.size(), version.size()});
    bytes_.append(version);
  }
}

std::string_view FindHotChainFault(const char* page) {
  std::array<bool, kMaxSlots + 1> reached = {};
  for (SlotNumber slot = 1; slot <= SlotCount(page); ++slot) {
    const SlotNumber next = LinkOf(page, slot);
    if (next != 0 && NextMember(page, slot) == 0) {
      return "a HOT chain leads to no heap-only version";
    }
    if (next != 0 && reached[next]) {
      return "two HOT chains lead to one version";
    }
    reached[next] = true;
  }
  return {};
}

}  // namespace pgquorum::fusion
