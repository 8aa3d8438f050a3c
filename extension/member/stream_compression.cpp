#include "cluster/stream/wal_codec.h"
#include "pgcommon/settings_memory.h"

#include "extension/member/stream_compression.h"

extern "C" {
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
}

#include "extension/hooks/messages.h"
#include "extension/hooks/wal_receiver.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"

namespace pgquorum::member::stream_compression {
namespace {

// Any server takes it, as a custom parameter. The value names the format.
constexpr char kOffer[] = "-c pgquorum_link.wal_codec=1";

const WalReceiverFunctionsType* g_libpq = nullptr;

bool ShouldCompress() {
  return guc::wal_stream_compression == guc::wal_stream_compression_all ||
         (guc::wal_stream_compression == guc::wal_stream_compression_asynchronous &&
          MyWalSnd->sync_standby_priority == 0);
}

std::string_view Compress(std::string_view message) {
  static stream::WalCompressor compressor;
  return pg::Boundary([&] { return compressor.Compress(message); });
}

int PutCompressed(char type, const char* data, size_t size) {
  if (type != 'd' || size == 0 || data[0] != 'w') {  // CopyData with WAL
    return hooks::PassMessage(hooks::MessageFilter::kCompression, type, data, size);
  }
  const std::string_view plain(data, size);
  const std::string_view sent = ShouldCompress() ? Compress(plain) : plain;
  shared::SendBuffer& shown = shmem::SendBuffers()[static_cast<size_t>(compat::MyProcNumber())];
  shown.wal_bytes += size;
  shown.sent_bytes += sent.size();
  if (sent.size() <= size) {
    return hooks::PassMessage(hooks::MessageFilter::kCompression, type, sent.data(), sent.size());
  }
  // The sender must not block, and has made room only for its own message.
  pq_putmessage_noblock(type, sent.data(), sent.size());
  return 0;
}

// Not in primary_conninfo, from where it could be copied to a program that cannot decompress.
template <typename... Arguments>
WalReceiverConn* Connect(const char* conninfo, Arguments... arguments) {
  // The form of BuildPrimaryConninfo(), which has no options of its own.
  const bool offers = AmWalReceiverProcess() && std::string_view(conninfo).starts_with("host='");
  return (g_libpq->walrcv_connect)(
      offers ? psprintf("%s options='%s'", conninfo, kOffer) : conninfo, arguments...);
}

int Receive(WalReceiverConn* connection, char** buffer, pgsocket* socket) {
  const int size = (g_libpq->walrcv_receive)(connection, buffer, socket);
  if (size <= 0 || !AmWalReceiverProcess() || **buffer != stream::kCompressedMessage) {
    return size;
  }
  static stream::WalDecompressor decompressor;  // a WAL receiver ends with its connection
  const std::string_view compressed(*buffer, static_cast<size_t>(size));
  const std::string_view message =
      pg::Boundary([&] { return decompressor.Decompress(compressed); });
  *buffer = const_cast<char*>(message.data());
  return static_cast<int>(message.size());
}

}  // namespace

void InstallReceiver() {
  g_libpq = hooks::ChangeWalReceiver([](WalReceiverFunctionsType& functions) {
    functions.walrcv_connect = Connect;
    functions.walrcv_receive = Receive;
  });
}

void InstallSender(const Port& port) {
  if (!am_walsender || am_db_walsender || port.cmdline_options == nullptr ||
      strcmp(port.cmdline_options, kOffer) != 0) {
    return;
  }
  hooks::FilterMessages(hooks::MessageFilter::kCompression, PutCompressed);
}

}  // namespace pgquorum::member::stream_compression
