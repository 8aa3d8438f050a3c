// Address lists and permits against any bytes: what is accepted survives its printing, and only a
// line that names the account permits anything.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/virtual_ip/addresses.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  namespace virtual_ip = pgquorum::virtual_ip;
  const std::string input(bytes, bytes + size);
  for (const std::string& list : {input, "10.0.2." + input, "fd00::" + input}) {
    if (const auto addresses = virtual_ip::ParseAddresses(list); addresses.ok()) {
      for (const virtual_ip::Address& address : addresses.value()) {
        PGQUORUM_CHECK(virtual_ip::ParseAddresses(address.Text()).value().front() == address);
      }
    }
  }
  const virtual_ip::Address address = virtual_ip::ParseAddresses("10.0.2.100").value().front();
  if (virtual_ip::PermittedInterface("other 10.0.2.100 " + input, "postgres", address).ok()) {
    PGQUORUM_CHECK(input.find("postgres") != std::string::npos);
  }
  return 0;
}
