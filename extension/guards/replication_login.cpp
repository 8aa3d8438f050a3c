#include "extension/guards/replication_login.h"

#include <string_view>

#include "pgcommon/login_setting.h"

extern "C" {
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "replication/slot.h"
#include "replication/walsender.h"
#include "tcop/pquery.h"
#include "utils/acl.h"
#include "utils/guc.h"
}

#include "extension/hooks/messages.h"

namespace pgquorum::guards::replication_login {

namespace {

constexpr char kCopyOutResponse = 'H';
constexpr char kCopyBothResponse = 'W';
constexpr char kReadyForQuery = 'Z';

// PostgreSQL has no hook for replication commands. But every command that sends files or WAL starts
// a copy first, so a subscriber's outgoing messages are checked instead.
// An error caught in PL/pgSQL can leave a slot acquired, which the next command has not asked for.
bool g_slot_left_over = false;
bool g_decoding_restricted = false;

bool IsMember(const char* user, const char* group_name) {
  Oid group = get_role_oid(group_name, true);
  Oid role = get_role_oid(user, true);
  return OidIsValid(group) && OidIsValid(role) && !superuser_arg(role) &&
         is_member_of_role_nosuper(role, group);
}

void Refuse(int level, const char* user) {
  ereport(level, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                  errmsg("role \"%s\" may only stream masked publications", user),
                  errdetail("It is a member of pgquorum_subscriber. Base backups, WAL and other "
                            "output plugins would show it unmasked data."),
                  errhint("Use another role for backups and standbys.")));
}

bool HasPublicationSlot() {
  return MyReplicationSlot != nullptr &&
         strcmp(NameStr(MyReplicationSlot->data.plugin), "pgquorum_publication") == 0;
}

int PutCheckedMessage(char type, const char* data, size_t size) {
  // An SQL COPY runs in a portal, and table privileges decide about it.
  if ((type == kCopyOutResponse && ActivePortal == nullptr) ||
      (type == kCopyBothResponse && (g_slot_left_over || !HasPublicationSlot()))) {
    Refuse(ERROR, MyProcPort->user_name);
  }
  if (type == kReadyForQuery) {
    g_slot_left_over = MyReplicationSlot != nullptr;
  }
  return hooks::PassMessage(hooks::MessageFilter::kSubscriber, type, data, size);
}

void RestrictSubscriber(const char* user) {
  if (!am_db_walsender) {
    Refuse(FATAL, user);
  }
  hooks::FilterMessages(hooks::MessageFilter::kSubscriber, PutCheckedMessage);
}

// By what OpenLink() sends. Pretending gains a client nothing: it can change the setting itself.
bool IsSite(const Port& port) {
  return port.application_name != nullptr &&
         std::string_view(port.application_name).starts_with("pgquorum") &&
         port.cmdline_options != nullptr &&
         strstr(port.cmdline_options, "pgquorum.eager_transactions=off") != nullptr;
}

}  // namespace

void RestrictDecoding(const Port& port) {
  g_decoding_restricted = IsMember(port.user_name, "pgquorum_subscriber");
}

// SQL functions decode too, and only later minor releases have output_plugin_libraries.
void CheckDecoding(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  const RmgrId manager = XLogRecGetRmid(record->record);
  if (g_decoding_restricted && !context->fast_forward && !HasPublicationSlot() &&
      (manager == RM_HEAP_ID || manager == RM_HEAP2_ID || manager == RM_LOGICALMSG_ID)) {
    Refuse(ERROR, MyProcPort->user_name);
  }
}

void Prepare(const Port& port) {
  if (am_walsender && IsMember(port.user_name, "pgquorum_subscriber")) {
    RestrictSubscriber(port.user_name);
  } else if (IsSite(port)) {
    pg::IgnoreReadOnlyDefault();
    if (IsMember(port.user_name, "pgquorum_site")) {  // it sends connection strings as parameters
      pg::SetAtLogin("log_parameter_max_length", "0", PGC_SUSET);
    }
  }
}

}  // namespace pgquorum::guards::replication_login
