// The certificates as files of a state directory.
#include "base/storage/files.h"
#include "transport/pki.h"

namespace pgquorum::transport {

namespace {

constexpr std::size_t kMaxPemBytes = 64 << 10;

Result<std::string> ReadPem(const std::string& path) {
  return identity::ReadFile(path, kMaxPemBytes);
}

// The same error, but it names the directory whose files it is about.
Status InDirectory(const Status& error, const std::string& directory) {
  return Status::Error(error.sqlstate(), error.message())
      .WithDetail("The certificates are in \"" + directory + "\"." +
                  (error.detail().empty() ? "" : " " + error.detail()))
      .WithHint(error.hint());
}

// Which of the three files is wrong cannot always be told: they only fail to fit each other.
Status WithRemedy(Status error) {
  return error.hint().empty()
             ? std::move(error).WithHint(
                   "If ca.crt, node.crt or node.key is damaged, see docs/runbooks/damaged-file.md.")
             : error;
}

struct NamedPem {
  const char* name;
  const std::string& content;
};

Status WriteAllPem(const std::string& directory, std::initializer_list<NamedPem> files) {
  Status status = identity::MakeDirectory(directory);
  for (const NamedPem& file : files) {
    if (status.ok()) {
      status = WritePemFile(directory + "/" + file.name, file.content);
    }
  }
  return status;
}

}  // namespace

Status WritePemFile(const std::string& path, const std::string& content) {
  return identity::WriteFileDurably(path, content);
}

Result<TlsIdentity> LoadIdentity(const std::string& directory, const std::string& node_name) {
  Result<std::string> ca = ReadPem(directory + "/" + kCaCertificateFile);
  Result<std::string> certificate = ReadPem(directory + "/" + kNodeCertificateFile);
  Result<std::string> key = ReadPem(directory + "/" + kNodeKeyFile);
  for (const Result<std::string>* file : {&ca, &certificate, &key}) {
    if (!file->ok()) {
      return file->status();
    }
  }
  Result<CertificateInfo> info = Inspect(certificate.value());
  if (!info.ok()) {
    return InDirectory(WithRemedy(info.status()), directory);
  }
  TlsIdentity identity{ca.value(), certificate.value(), key.value(), info.value()};
  Status good = VerifyIdentity(identity, node_name);
  if (!good.ok()) {
    return InDirectory(WithRemedy(good), directory);
  }
  return identity;
}

Status CreateClusterPki(const std::string& directory, const std::string& cluster_name,
                        uint64_t cluster_id, const std::string& node_name,
                        const std::string& host) {
  Result<Authority> authority = CreateAuthority(cluster_name);
  return authority.ok()
             ? CreateClusterPki(directory, authority.value(), cluster_id, node_name, host)
             : authority.status();
}

Status CreateClusterPki(const std::string& directory, const Authority& authority,
                        uint64_t cluster_id, const std::string& node_name,
                        const std::string& host) {
  Result<NodeKey> key = CreateNodeKey(node_name);
  if (!key.ok()) {
    return key.status();
  }
  Result<std::string> certificate = SignNode(authority, key.value().certificate_signing_request,
                                             node_name, cluster_id, kDefaultNodeDays, host);
  if (!certificate.ok()) {
    return certificate.status();
  }
  return WriteAllPem(directory, {{kCaCertificateFile, authority.certificate},
                                 {kCaKeyFile, authority.key},
                                 {kNodeCertificateFile, certificate.value()},
                                 {kNodeKeyFile, key.value().key}});
}

Status WriteJoinedPki(const std::string& directory, const NodeKey& key,
                      const JoinResponse& response) {
  Result<CertificateInfo> info = Inspect(response.node_certificate);
  if (!info.ok()) {
    return info.status();
  }
  // Before a file is replaced: what the cluster gave must fit what this node has.
  TlsIdentity identity{response.ca_certificate, response.node_certificate, key.key, info.value()};
  Status good = VerifyIdentity(identity, "");
  if (!good.ok()) {
    return good;
  }
  Status written = WriteAllPem(directory, {{kCaCertificateFile, response.ca_certificate},
                                           {kNodeCertificateFile, response.node_certificate},
                                           {kNodeKeyFile, key.key}});
  // A witness gets none.
  if (!written.ok() || response.ca_key.empty()) {
    return written;
  }
  return WriteAllPem(directory, {{kCaKeyFile, response.ca_key}});
}

Result<SignedNode> SignJoiner(const std::string& directory, const JoinRequest& request,
                              uint64_t cluster_id) {
  Result<std::string> certificate = ReadPem(directory + "/" + kCaCertificateFile);
  Result<std::string> key = ReadPem(directory + "/" + kCaKeyFile);
  if (!certificate.ok() || !key.ok()) {
    return certificate.ok() ? key.status() : certificate.status();
  }
  Authority authority{certificate.value(), key.value()};
  Result<std::string> node_certificate =
      SignNode(authority, request.certificate_signing_request, request.node_name, cluster_id,
               kDefaultNodeDays, request.listen_host);
  if (!node_certificate.ok()) {
    return InDirectory(node_certificate.status(), directory);
  }
  return SignedNode{authority.certificate, authority.key, node_certificate.value()};
}

}  // namespace pgquorum::transport
