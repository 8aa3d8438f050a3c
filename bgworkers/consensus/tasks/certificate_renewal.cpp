// Renews the certificate of a member that lacks the authority's key (node/key_keeper.h asks).
#include <algorithm>

#include "bgworkers/consensus/certificates.h"
#include "bgworkers/consensus/task.h"
#include "cluster/failover/key_records.h"
#include "transport/public_key.h"
#include "transport/reissue.h"

namespace pgquorum::consensus {
namespace {

class CertificateRenewalTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& /*state*/, TaskHost& host) override {
    if (pki_.empty()) {
      pki_ = host.state_directory() + "/" + identity::kPkiDirectory;
    }
    return failover::kNever;
  }

  // The certificate must be the caller's own, for its recorded key: it gains time and nothing else.
  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (!request.starts_with(kRenewalRequest)) {
      return std::nullopt;
    }
    const std::string certificate = request.substr(sizeof(kRenewalRequest) - 1);
    const failover::Member* member = state.cluster.FindMember(caller);
    const Result<transport::CertificateInfo> info = transport::Inspect(certificate);
    const Result<std::string> key = transport::PublicKeyOf(certificate);
    if (pki_.empty() || !state.current || member == nullptr || !info.ok() || !key.ok() ||
        info.value().common_name != caller ||
        std::ranges::count(failover::RecordedKeys(state.cluster, member->id), key.value()) == 0) {
      return Status::Error("42501", "the certificate is not known to be that of this member");
    }
    return transport::Renew(pki_, certificate);
  }

 private:
  std::string pki_;
};

const RegisteredTask<CertificateRenewalTask> kCertificateRenewalTask;

}  // namespace
}  // namespace pgquorum::consensus
