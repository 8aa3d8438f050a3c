// LISTEN of a routed client. The backend keeps the list of channels with its transactions, and the
// router receives for it (router/subscriptions.h).
#pragma once

#include <string>
#include <vector>

namespace pgquorum::router::server {

void Listen(const char* channel);
// Null: all.
void Unlisten(const char* channel);

void RefusePrepareWithChannels();
// At pre-commit.
void SubscribeToNewChannels();
void EndChannelChanges(bool committed);
void AbortChannelChangesOfSubtransaction();
// Since the last report, or in this transaction.
bool ChannelsChange();

// Between transactions.
void RestoreChannels(const std::vector<std::string>& channels);
// Returns when the router has them, and has all that was notified until now.
void ReportChannels();

void WrapChannelList();

}  // namespace pgquorum::router::server
