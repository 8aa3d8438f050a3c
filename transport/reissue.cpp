#include "transport/reissue.h"

#include "base/storage/files.h"
#include "transport/openssl_handles.h"
#include "transport/pki.h"

namespace pgquorum::transport {

Status ReissueForHost(const std::string& directory, uint64_t cluster_id, const std::string& host) {
  const Result<TlsIdentity> identity = LoadIdentity(directory, "");
  if (!identity.ok()) {
    return identity.status();
  }
  const RequestPtr signing_request(
      X509_to_X509_REQ(ParseCertificate(identity.value().certificate).get(),
                       ParseKey(identity.value().key).get(), nullptr));
  const BioPtr pem(BIO_new(BIO_s_mem()));
  if (!signing_request || PEM_write_bio_X509_REQ(pem.get(), signing_request.get()) != 1) {
    return OpensslError("could not create a certificate signing request");
  }
  JoinRequest request;
  request.node_name = identity.value().info.common_name;
  request.listen_host = host;
  request.certificate_signing_request = BioText(pem.get());
  const Result<SignedNode> issued = SignJoiner(directory, request, cluster_id);
  return issued.ok()
             ? WritePemFile(directory + "/" + kNodeCertificateFile, issued.value().node_certificate)
             : issued.status();
}

bool IsGeneratedAuthority(const std::string& common_name) {
  return common_name.starts_with(kAuthorityNamePrefix);
}

Result<std::string> Renew(const std::string& directory, const std::string& certificate) {
  const Result<std::string> pem = identity::ReadFile(directory + "/" + kCaKeyFile);
  if (!pem.ok()) {
    return pem.status();
  }
  const KeyPtr key = ParseKey(pem.value());
  const X509Ptr renewed = ParseCertificate(certificate);
  if (!key || !renewed || X509_verify(renewed.get(), key.get()) != 1 ||
      X509_check_ca(renewed.get()) != 0) {
    ERR_clear_error();
    return Status::Error("RX004", "it is not a node certificate that was signed with ca.key");
  }
  if (!SetRandomSerial(renewed.get()) ||
      X509_time_adj_ex(X509_getm_notAfter(renewed.get()), kDefaultNodeDays, 0, nullptr) ==
          nullptr ||
      X509_sign(renewed.get(), key.get(), EVP_sha256()) == 0) {
    return OpensslError("could not sign a certificate");
  }
  return CertificatePem(renewed.get());
}

}  // namespace pgquorum::transport
