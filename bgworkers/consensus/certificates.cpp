#include "bgworkers/consensus/certificates.h"

#include <sys/stat.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "base/storage/files.h"
#include "transport/reissue.h"

#include "base/pure.h"

namespace pgquorum::consensus {

namespace {

constexpr int64_t kDay = 24 * 3600;
constexpr const char* kFiles[] = {"ca.crt", "node.crt", "node.key"};

std::string Warn(const char* whose, int64_t ends_s, int64_t now_s) {
  if (ends_s == 0 || ends_s - now_s >= kCertificateWarningDays * kDay) {
    return "";
  }
  char date[32] = "";
  auto ends = static_cast<time_t>(ends_s);
  tm parts = {};
  if (gmtime_r(&ends, &parts) != nullptr) {
    strftime(date, sizeof(date), "%Y-%m-%d", &parts);
  }
  if (ends_s <= now_s) {
    return std::string(whose) + " certificate expired on " + date;
  }
  return std::string(whose) + " certificate expires on " + date + ", in " +
         std::to_string((ends_s - now_s) / kDay) + " days";
}

}  // namespace

std::string ServedCertificateWarning(const transport::CertificateInfo& served, int64_t now_s) {
  const bool late = served.not_after_s - now_s <= (served.not_after_s - served.not_before_s) / 10;
  return late ? Warn("its ssl_cert_file", served.not_after_s, now_s) : "";
}

bool IsDueForRenewal(const transport::CertificateInfo& node, int64_t now_s) {
  const int64_t life_s =
      std::min(node.not_after_s - node.not_before_s, transport::kDefaultNodeDays * kDay);
  return transport::IsGeneratedAuthority(node.issuer_common_name) &&
         node.not_after_s - now_s <= life_s / 3;
}

std::optional<std::string> CertificateToRenew(const std::string& directory, int64_t now_s) {
  const std::string path = directory + "/" + transport::kNodeCertificateFile;
  struct stat file = {};
  if (::lstat(path.c_str(), &file) != 0 || !S_ISREG(file.st_mode)) {
    return std::nullopt;
  }
  const Result<std::string> text = identity::ReadFile(path);
  const auto info = text.ok() ? transport::Inspect(text.value()) : text.status();
  return info.ok() && IsDueForRenewal(info.value(), now_s) ? std::optional(text.value())
                                                           : std::nullopt;
}

Status InstallRenewed(const std::string& directory, const std::string& old,
                      const std::string& renewed) {
  const std::string path = directory + "/" + transport::kNodeCertificateFile;
  const auto authority = identity::ReadFile(directory + "/" + transport::kCaCertificateFile);
  const auto key = identity::ReadFile(directory + "/" + transport::kNodeKeyFile);
  const auto present = identity::ReadFile(path);
  const auto before = transport::Inspect(old);
  const auto after = transport::Inspect(renewed);
  for (const Status& status :
       {authority.status(), key.status(), present.status(), before.status(), after.status()}) {
    if (!status.ok()) {
      return status;
    }
  }
  if (present.value() != old) {
    return Status::Error("40001", "the file was replaced meanwhile");
  }
  if (after.value().not_after_s <= before.value().not_after_s) {
    return Status::Error("RX004", "the new certificate would end no later")
        .WithHint("Compare the clocks of the nodes.");
  }
  const Status usable = transport::VerifyIdentity(
      {authority.value(), renewed, key.value(), after.value()}, before.value().common_name);
  return usable.ok() ? transport::WritePemFile(path, renewed) : usable;
}

CertificateWatch::CertificateWatch(std::string directory, std::string node_name)
    : directory_(std::move(directory)), node_name_(std::move(node_name)), seen_(Fingerprint()) {
  if (Result<transport::TlsIdentity> identity = Load(); identity.ok()) {
    NoteDates(identity.value());
  }
}

CertificateFinding CertificateWatch::Look(int64_t now_s) {
  CertificateFinding finding;
  std::string present = Fingerprint();
  if (present != seen_) {
    seen_ = std::move(present);
    Result<transport::TlsIdentity> identity = Load();
    finding.replaced = identity.ok();
    finding.problem = identity.ok() ? "" : identity.status().ToString();
    if (finding.replaced) {
      NoteDates(identity.value());
    }
  }
  finding.renewal_due = IsDueForRenewal(node_, now_s);
  finding.warning = Warn("the node's", node_.not_after_s, now_s);
  if (finding.warning.empty()) {
    finding.warning = Warn("the authority's", authority_ends_s_, now_s);
  }
  return finding;
}

// Changes whenever a file is replaced or written.
std::string CertificateWatch::Fingerprint() const {
  std::string all;
  for (const char* name : kFiles) {
    struct stat info;
    if (::stat((directory_ + "/" + name).c_str(), &info) == 0) {
      all += std::to_string(info.st_ino) + ":" + std::to_string(info.st_size) + ":" +
             std::to_string(info.st_mtim.tv_sec) + "." + std::to_string(info.st_mtim.tv_nsec);
    }
    all += ";";
  }
  return all;
}

Result<transport::TlsIdentity> CertificateWatch::Load() const {
  return transport::LoadIdentity(directory_, node_name_);
}

void CertificateWatch::NoteDates(const transport::TlsIdentity& identity) {
  node_ = identity.info;
  Result<transport::CertificateInfo> authority = transport::Inspect(identity.ca_certificate);
  authority_ends_s_ = authority.ok() ? authority.value().not_after_s : 0;
}

}  // namespace pgquorum::consensus
