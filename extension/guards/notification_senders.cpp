#include "extension/guards/notification_senders.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "commands/async.h"
#include "port/pg_bswap.h"
}

#include <array>
#include <cinttypes>
#include <string>
#include <string_view>
#include <utility>

#include "extension/hooks/messages.h"

namespace pgquorum::guards {
namespace {

// The payload of such a notification is this, followed by the sender's id.
std::string_view SenderPrefix() {
  static std::array<char, 32> prefix = {};
  if (prefix[0] == '\0') {
    snprintf(prefix.data(), prefix.size(), "pgquorum %" PRIx64 " ",
             shmem::RouterMemory().sender_nonce);
  }
  return prefix.data();
}

int PutNotification(char type, const char* body, std::size_t size) {
  // In network byte order. The notifications of a transaction come together.
  static uint32_t sender_process = 0;
  static uint32_t sender_id = 0;
  if (type != 'A') {
    return hooks::PassMessage(hooks::MessageFilter::kNotifications, type, body, size);
  }
  uint32_t process = 0;
  memcpy(&process, body, sizeof process);
  const char* payload = strchr(body + sizeof process, '\0') + 1;
  if (std::exchange(sender_process, process) != process) {
    sender_id = process;
  }
  if (std::string_view(payload).starts_with(SenderPrefix())) {
    sender_id =
        pg_hton32(static_cast<uint32_t>(strtoul(payload + SenderPrefix().size(), nullptr, 10)));
    return 0;
  }
  static std::string changed;
  changed.assign(body, size);
  memcpy(changed.data(), &sender_id, sizeof sender_id);
  return hooks::PassMessage(hooks::MessageFilter::kNotifications, type, changed.data(), size);
}

}  // namespace

void NameSender(const char* channel, uint32_t id) {
  Async_Notify(channel, psprintf("%s%u", SenderPrefix().data(), id));
}

void TranslateSenders() {
  SenderPrefix();
  hooks::FilterMessages(hooks::MessageFilter::kNotifications, PutNotification);
}

}  // namespace pgquorum::guards
