#include "router/scram.h"

#include <algorithm>
#include <utility>

#include "base/text_codes.h"
#include "router/wire.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr std::string_view kScram = "SCRAM-SHA-256";
constexpr std::string_view kScramPlus = "SCRAM-SHA-256-PLUS";
constexpr std::size_t kKeyBytes = 32;
constexpr std::size_t kSaltBytes = 16;
constexpr std::size_t kNonceBytes = 18;

// Removes and returns the text before the separator.
std::string_view Cut(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), part.size() + 1));
  return part;
}

// Its time does not depend on where they differ.
bool SecretsEqual(std::string_view a, std::string_view b) {
  unsigned difference = a.size() == b.size() ? 0 : 1;
  for (std::size_t i = 0; i < std::min(a.size(), b.size()); ++i) {
    difference |= static_cast<uint8_t>(a[i] ^ b[i]);
  }
  return difference == 0;
}

Status Malformed(const char* detail) {
  return Status::Error("08P01", "malformed SCRAM message").WithDetail(detail);
}

}  // namespace

ScramServer::ScramServer(Crypto& crypto, std::string_view verifier, std::string_view mock_seed,
                         std::string channel_binding)
    : crypto_(crypto), channel_binding_(std::move(channel_binding)) {
  const bool is_scram = Cut(verifier, '$') == kScram;
  iterations_ = Cut(verifier, ':');
  salt_ = Cut(verifier, '$');
  stored_key_ = FromBase64(Cut(verifier, ':')).value_or("");
  server_key_ = FromBase64(verifier).value_or("");
  if (!is_scram || stored_key_.size() != kKeyBytes || server_key_.size() != kKeyBytes) {
    iterations_ = "4096";
    salt_ = ToBase64(crypto.Sha256(mock_seed).substr(0, kSaltBytes));
    stored_key_.clear();
  }
}

std::string ScramServer::Mechanisms() const {
  return (channel_binding_.empty() ? "" : Terminated(kScramPlus)) + Terminated(kScram) + '\0';
}

Status ScramServer::CheckBindingFlag(std::string_view flag, bool plus) const {
  if (plus ? flag != "p=tls-server-end-point" : flag != "n" && flag != "y") {
    return Malformed("The channel binding flag does not fit the mechanism.");
  }
  // Somebody in between has removed the better mechanism from the list.
  if (flag == "y" && !channel_binding_.empty()) {
    return Status::Error("28000", "SCRAM channel binding negotiation error")
        .WithDetail("The client thinks that the server does not support channel binding.");
  }
  return Status::Ok();
}

Result<std::string> ScramServer::Begin(std::string_view mechanism, std::string_view message) {
  const bool plus = mechanism == kScramPlus && !channel_binding_.empty();
  if (!plus && mechanism != kScram) {
    return Status::Error("08P01", "client selected an invalid SASL authentication mechanism");
  }
  const std::string_view flag = Cut(message, ',');
  if (Status checked = CheckBindingFlag(flag, plus); !checked.ok()) {
    return checked;
  }
  if (!Cut(message, ',').empty()) {
    return Status::Error("0A000", "client uses authorization identity, but it is not supported");
  }
  expected_binding_ = "c=" + ToBase64(std::string(flag) + ",," + (plus ? channel_binding_ : ""));
  transcript_ = message;
  const std::string_view user = Cut(message, ',');
  const std::string_view nonce = Cut(message, ',');
  const auto printable = [](char c) { return c > ' ' && c <= '~'; };
  if (!user.starts_with("n=") || !nonce.starts_with("r=") ||
      !std::all_of(nonce.begin(), nonce.end(), printable)) {
    return Malformed("Expected a user name and a printable nonce.");
  }
  nonce_ = std::string(nonce) + ToBase64(crypto_.RandomBytes(kNonceBytes));
  std::string answer = nonce_ + ",s=" + salt_ + ",i=" + iterations_;
  transcript_ += "," + answer + ",";
  return answer;
}

Result<std::string> ScramServer::Finish(std::string_view message) {
  const std::size_t proof_at = message.rfind(",p=");
  if (nonce_.empty() || proof_at == std::string_view::npos) {
    return Malformed("Expected a proof.");
  }
  std::string key = FromBase64(message.substr(proof_at + 3)).value_or("");
  message = message.substr(0, proof_at);
  transcript_ += message;
  if (Cut(message, ',') != expected_binding_) {
    return Status::Error("28000", "SCRAM channel binding check failed");
  }
  if (Cut(message, ',') != nonce_ || key.size() != kKeyBytes) {
    return Malformed("The nonce or the length of the proof is wrong.");
  }
  const std::string signature = crypto_.HmacSha256(stored_key_, transcript_);
  for (std::size_t i = 0; i < kKeyBytes; ++i) {
    key[i] = static_cast<char>(key[i] ^ signature[i]);
  }
  if (!SecretsEqual(crypto_.Sha256(key), stored_key_)) {
    return Status::Error("28P01", "the password does not match");
  }
  return "v=" + ToBase64(crypto_.HmacSha256(server_key_, transcript_));
}

bool IsMd5Verifier(std::string_view verifier) {
  return verifier.starts_with("md5") && verifier.size() == 35;
}

bool Md5Matches(Crypto& crypto, std::string_view verifier, std::string_view salt,
                std::string_view response) {
  return IsMd5Verifier(verifier) &&
         SecretsEqual(response,
                      "md5" + ToHex(crypto.Md5(std::string(verifier.substr(3)).append(salt))));
}

}  // namespace pgquorum::router
