// Looks after this node's certificate files while the worker runs: have they been replaced, how
// long are they valid, and are they due for renewal.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "transport/pki.h"

namespace pgquorum::consensus {

// From this many days before the end on there is a warning.
inline constexpr int64_t kCertificateWarningDays = 30;

struct CertificateFinding {
  // Other files than at the last look, and they are usable: what works with the old ones must begin
  // anew.
  bool replaced = false;
  // Other files than at the last look, and they are not usable: why. The old ones stay in use.
  std::string problem;
  // Empty, or that the node's or the authority's certificate ends soon or has ended.
  std::string warning;
  bool renewal_due = false;  // of the node's certificate that is in use
};

// With a certificate behind it, the request of a node that lacks the authority's key.
inline constexpr char kRenewalRequest[] = "renew_certificate ";

// A certificate of a generated authority is renewed in the last third of its life, and at most a
// third of the usual life before its end. So a node can be down for years without missing that.
bool IsDueForRenewal(const transport::CertificateInfo& node, int64_t now_s);

// node.crt of `directory`, if it is due. Never a symbolic link: somebody else maintains that.
std::optional<std::string> CertificateToRenew(const std::string& directory, int64_t now_s);

// Replaces node.crt, unless it is no longer `old`, or `renewed` is not usable and good for longer.
Status InstallRenewed(const std::string& directory, const std::string& old,
                      const std::string& renewed);

// The same for the administrator's own ssl_cert_file, which may be meant to live for days only: it
// warns in the last tenth of its life at the earliest.
std::string ServedCertificateWarning(const transport::CertificateInfo& served, int64_t now_s);

class CertificateWatch {
 public:
  // `directory` is the state directory's pki/. The files as they are now are the ones in use.
  CertificateWatch(std::string directory, std::string node_name);

  // Cheap: reads the files only when one has changed. `now_s` is Unix time.
  CertificateFinding Look(int64_t now_s);

 private:
  std::string Fingerprint() const;
  Result<transport::TlsIdentity> Load() const;
  void NoteDates(const transport::TlsIdentity& identity);

  std::string directory_;
  std::string node_name_;
  std::string seen_;
  transport::CertificateInfo node_;
  int64_t authority_ends_s_ = 0;  // 0: not known
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
