#include "monitoring/http/node.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::http {

const Member* Node::FindMember(std::string_view member_name) const {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [&](const Member& member) { return member.name == member_name; });
  return found == members.end() ? nullptr : &*found;
}

const Member& Node::self() const {
  static const Member unknown;
  const Member* member = FindMember(name);
  return member == nullptr ? unknown : *member;
}

const Member* Node::StandbyLeader() const {
  const auto found = std::find_if(members.begin(), members.end(), [](const Member& member) {
    return member.follows_partner && member.role == Role::kStandby &&
           (member.health == Health::kHealthy || member.health == Health::kDegraded);
  });
  return found == members.end() || !primary.empty() ? nullptr : &*found;
}

void AddMemberDetails(const Rows& rows, Node& node) {
  for (Member& member : node.members) {
    const auto row = std::find_if(rows.begin(), rows.end(),
                                  [&](const Row& each) { return TextAt(each, 0) == member.name; });
    if (row == rows.end()) {
      continue;
    }
    member.has_details = true;
    member.url = TextAt(*row, 1);
    member.fenced = TextAt(*row, 2) == "t";
    member.drained = TextAt(*row, 3) == "t";
    for (std::size_t i = 4; i + 1 < row->size(); i += 2) {
      member.tags[TextAt(*row, i)] = TextAt(*row, i + 1);
    }
  }
}

}  // namespace pgquorum::http
