#include "transport/sha256.h"

#include <openssl/sha.h>

#include "base/check.h"
#include "base/text_codes.h"

namespace pgquorum::transport {

std::string Sha256Hex(std::string_view bytes) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  const unsigned char* done = SHA256(reinterpret_cast<const unsigned char*>(bytes.data()),
                                     bytes.size(), reinterpret_cast<unsigned char*>(digest.data()));
  PGQUORUM_CHECK(done != nullptr);
  return ToHex(digest);
}

}  // namespace pgquorum::transport
