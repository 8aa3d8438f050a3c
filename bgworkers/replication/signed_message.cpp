#include "bgworkers/replication/signed_message.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_control.h"
#include "common/hmac.h"
#include "common/sha2.h"
#include "replication/message.h"
#include "utils/builtins.h"
}

#include "pgcommon/compat_replication.h"
#include "pgcommon/installed_version.h"

namespace pgquorum::replication {

namespace {

constexpr Size kSignatureSize = 16;

// Computed once for each transaction; valid until the next call.
const uint8* SignatureOf(TransactionId xid) {
  static TransactionId cached = InvalidTransactionId;
  static uint8 digest[PG_SHA256_DIGEST_LENGTH];
  if (cached == xid) {
    return digest;
  }
  cached = InvalidTransactionId;
  const auto* key = reinterpret_cast<const uint8*>(GetMockAuthenticationNonce());
  pg_hmac_ctx* hmac = pg_hmac_create(PG_SHA256);
  if (hmac == nullptr || pg_hmac_init(hmac, key, MOCK_AUTH_NONCE_LEN) < 0 ||
      pg_hmac_update(hmac, reinterpret_cast<const uint8*>(&xid), sizeof(xid)) < 0 ||
      pg_hmac_final(hmac, digest, sizeof(digest)) < 0) {
    elog(ERROR, "could not sign a logical decoding message: %s", pg_hmac_error(hmac));
  }
  pg_hmac_free(hmac);
  cached = xid;
  return digest;
}

// During decoding the catalog is read as of the message's position in the WAL.
bool ExtensionPredatesSignatures() {
  return pg::InstalledVersion() == "0.1.0";
}

}  // namespace

void LogSignedMessage(const char* prefix, const char* data, Size size) {
  auto* message = static_cast<char*>(palloc(size + kSignatureSize));
  memcpy(message, data, size);
  memcpy(message + size, SignatureOf(GetTopTransactionId()), kSignatureSize);
  compat::LogMessage(prefix, message, size + kSignatureSize, true);
  pfree(message);
}

MessageAuthor VerifyMessage(TransactionId xid, const char* message, Size* size) {
  if (*size >= kSignatureSize &&
      memcmp(message + *size - kSignatureSize, SignatureOf(xid), kSignatureSize) == 0) {
    *size -= kSignatureSize;
    return MessageAuthor::kPgquorum;
  }
  return ExtensionPredatesSignatures() ? MessageAuthor::kUnknown : MessageAuthor::kOther;
}

}  // namespace pgquorum::replication
