// The server's side of SCRAM-SHA-256 and SCRAM-SHA-256-PLUS (RFC 5802, RFC 7677), and of MD5.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "router/platform.h"

namespace pgquorum::router {

class ScramServer {
 public:
  // Without a SCRAM `verifier` (pg_authid.rolpassword) the exchange runs to its end and fails, with
  // a salt made from `mock_seed`: a client cannot tell whether the role exists.
  ScramServer(Crypto& crypto, std::string_view verifier, std::string_view mock_seed,
              std::string channel_binding);

  // The body of AuthenticationSASL.
  std::string Mechanisms() const;
  // From client-first-message to server-first-message.
  Result<std::string> Begin(std::string_view mechanism, std::string_view message);
  // From client-final-message to server-final-message; SQLSTATE 28P01 for a wrong password.
  Result<std::string> Finish(std::string_view message);

 private:
  Status CheckBindingFlag(std::string_view flag, bool plus) const;

  Crypto& crypto_;
  std::string channel_binding_;
  std::string iterations_;
  std::string salt_;        // in Base64
  std::string stored_key_;  // empty: every proof is wrong
  std::string server_key_;
  std::string expected_binding_;
  std::string nonce_;
  std::string transcript_;
};

bool IsMd5Verifier(std::string_view verifier);
bool Md5Matches(Crypto& crypto, std::string_view verifier, std::string_view salt,
                std::string_view response);

}  // namespace pgquorum::router

#include "base/pure.h"
