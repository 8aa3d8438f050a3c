#include "extension/router/session_channels.h"

#include "extension/router/builtins.h"

extern "C" {
#include "access/xact.h"
#include "mb/pg_wchar.h"
#include "utils/fmgroids.h"
}

#include "extension/router/proxy_login.h"
#include "extension/router/client_identity.h"
#include "extension/router/router_questions.h"
#include "extension/router/session_pins.h"
#include "pgcommon/guard.h"
#include "pgcommon/router_memory.h"

namespace pgquorum::router::server {
namespace {

struct ChannelAction {
  SubTransactionId subtransaction;
  bool listens;
  std::string channel;  // empty: all
};

std::vector<std::string> g_channels;
std::vector<ChannelAction> g_channel_actions;
bool g_channels_due = false;
int g_subscribed_encoding = 0;
uint64_t g_passed_notifications = 0;  // RouterMemory::notifying_commits at the last report

void Apply(const ChannelAction& action, std::vector<std::string>& channels) {
  if (!action.listens) {
    std::erase_if(channels, [&action](const std::string& name) {
      return action.channel.empty() || name == action.channel;
    });
  } else if (std::ranges::count(channels, action.channel) == 0) {
    channels.push_back(action.channel);
  }
}

Datum OwnChannels(PGFunction next, FunctionCallInfo fcinfo) {
  if (CurrentClient() == 0 || g_purpose != Purpose::kReadWrite || IsSearchingPins()) {
    return next(fcinfo);
  }
  FuncCallContext* calls = SRF_IS_FIRSTCALL() ? SRF_FIRSTCALL_INIT() : SRF_PERCALL_SETUP();
  if (const uint64 index = calls->call_cntr; index < g_channels.size()) {
    SRF_RETURN_NEXT(calls, CStringGetTextDatum(g_channels[index].c_str()));
  }
  SRF_RETURN_DONE(calls);
}

}  // namespace

void Listen(const char* channel) {
  g_channel_actions.push_back({GetCurrentSubTransactionId(), true, channel});
}

void Unlisten(const char* channel) {
  if (!g_channels.empty() || !g_channel_actions.empty()) {
    g_channel_actions.push_back(
        {GetCurrentSubTransactionId(), false, channel == nullptr ? "" : channel});
  }
}

void RefusePrepareWithChannels() {
  if (!g_channel_actions.empty()) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("cannot PREPARE a transaction that has executed LISTEN, UNLISTEN, or NOTIFY")));
  }
}

// The old channels stay until the commit is certain.
void SubscribeToNewChannels() {
  if (std::ranges::none_of(g_channel_actions, &ChannelAction::listens)) {
    return;
  }
  g_channels_due = true;
  AskOwnRouter(Topic::kListen, [] {
    Subscription both{g_channels, pg_get_client_encoding()};
    for (const ChannelAction& action : g_channel_actions) {
      if (action.listens) {
        Apply(action, both.channels);
      }
    }
    return both;
  });
}

void EndChannelChanges(bool committed) {
  if (committed) {
    for (const ChannelAction& action : g_channel_actions) {
      Apply(action, g_channels);
      g_channels_due = true;
    }
  }
  g_channel_actions.clear();
}

void AbortChannelChangesOfSubtransaction() {
  std::erase_if(g_channel_actions, [](const ChannelAction& action) {
    return action.subtransaction >= GetCurrentSubTransactionId();
  });
}

bool ChannelsChange() {
  return g_channels_due || !g_channel_actions.empty();
}

void RestoreChannels(const std::vector<std::string>& channels) {
  g_channels = channels;
  g_subscribed_encoding = pg_get_client_encoding();
}

void ReportChannels() {
  if (!g_channels_due && g_channels.empty()) {
    return;
  }
  const uint64_t notifications = shmem::RouterMemory().notifying_commits;
  if (g_channels_due || notifications != g_passed_notifications ||
      pg_get_client_encoding() != g_subscribed_encoding) {
    g_channels_due = false;
    g_subscribed_encoding = pg_get_client_encoding();
    g_passed_notifications = g_channels.empty() ? g_passed_notifications : notifications;
    // The request is over, and must not seem to fail. The router ends a client that it cannot
    // serve.
    pg::Catch([] {
      AskOwnRouter(Topic::kListen, [] {
        return Subscription{g_channels, g_subscribed_encoding, true};
      });
    });
  }
}

void WrapChannelList() {
  AroundBuiltin<F_PG_LISTENING_CHANNELS, OwnChannels>();
}

}  // namespace pgquorum::router::server
