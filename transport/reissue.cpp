#include "transport/reissue.h"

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

}  // namespace pgquorum::transport
