// The ports of this node that another program has: for the other members, alerts and the doctor.
#pragma once

namespace pgquorum::consensus {

// Such as "another program has port 8008 (pgquorum.http_port)"; absent if there is none.
inline constexpr char kTakenPortsTopic[] = "taken_ports";

}  // namespace pgquorum::consensus
