// A peer's list of keys against any bytes: no crash, and what is accepted reads back as it was.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"
#include "cluster/identity/text_record.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, std::size_t size) {
  using namespace pgquorum::identity;
  const std::string text(bytes, bytes + size);
  PGQUORUM_CHECK(SignedMemberKeys::Parse(SignedMemberKeys{text, "", ""}.Format()).ok() ||
                 size > kMaxRecordBytes / 4);
  IsMemberServerName(text);
  // The checksum would stop raw bytes, so they go into each field of a valid record too.
  for (const char* field : {"", "index", "members", "member_0_name", "member_0_key_0"}) {
    TextRecord record("member_keys", 1);
    record.SetHex("cluster_id", 1);
    for (const char* number : {"forced_quorums", "index", "members", "member_0_id"}) {
      record.SetNumber(number, 1);
    }
    record.Set("member_0_name", "node1");
    if (*field != '\0') {
      record.Set(field, text);
    }
    const auto list = MemberKeys::Parse(*field == '\0' ? text : record.Format());
    if (list.ok() && size < kMaxRecordBytes / 4) {
      PGQUORUM_CHECK(MemberKeys::Parse(list.value().Format()).value() == list.value());
    }
  }
  return 0;
}
