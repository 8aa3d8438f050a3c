// Between the consensus worker and the program that holds a virtual IP address.
//
// Its one argument is the address. Each line of its input is the time until which this machine
// shall hold it, in milliseconds of CLOCK_BOOTTIME; 0: not at all. It answers each read with one of
// the characters below. At the end of its input it removes the address and exits with 0. After an
// error it does the same, but prints the reason and exits with 1.
#pragma once

namespace pgquorum::virtual_ip {

inline constexpr char kProgram[] = "pgquorum-vip";

inline constexpr char kHolding = 'h';
inline constexpr char kReady = 'r';

}  // namespace pgquorum::virtual_ip
