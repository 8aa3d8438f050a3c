// Transactional logical decoding messages that only pgquorum's C code can write. Any role may call
// pg_logical_emit_message() with any prefix, so a prefix says nothing about the author.
//
// A message ends with an HMAC of its transaction ID. The key is the random nonce in pg_control,
// which SQL cannot read and physical standbys share.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication {

enum class MessageAuthor {
  kPgquorum,
  kUnknown,  // written before the extension was updated from 0.1.0, which does not sign
  kOther,
};

void LogSignedMessage(const char* prefix, const char* data, Size size);

// For an output plugin's message callback; `xid` is the top-level transaction. Takes the signature,
// if there is one, off `*size`.
MessageAuthor VerifyMessage(TransactionId xid, const char* message, Size* size);

}  // namespace pgquorum::replication
