#include "extension/hooks/messages.h"

#include <array>

#include "pgcommon/port.h"

namespace pgquorum::hooks {
namespace {

std::array<PutMessage, static_cast<std::size_t>(MessageFilter::kCompression) + 1> g_filters;
const PQcommMethods* g_socket = nullptr;

int PutFrom(std::size_t position, char type, const char* data, std::size_t size) {
  for (; position < g_filters.size(); ++position) {
    if (g_filters[position] != nullptr) {
      return pg::Entry([&] { return g_filters[position](type, data, size); });
    }
  }
  return g_socket->putmessage(type, data, size);
}

}  // namespace

// The socket's putmessage_noblock ends in putmessage too (pqcomm.c).
void FilterMessages(MessageFilter filter, PutMessage put) {
  g_filters[static_cast<std::size_t>(filter)] = put;
  if (g_socket == nullptr) {
    g_socket = PqCommMethods;
    static PQcommMethods filtered = *g_socket;
    filtered.putmessage = [](char type, const char* data, std::size_t size) {
      return PutFrom(0, type, data, size);
    };
    PqCommMethods = &filtered;
  }
}

int PassMessage(MessageFilter from, char type, const char* data, std::size_t size) {
  return PutFrom(static_cast<std::size_t>(from) + 1, type, data, size);
}

}  // namespace pgquorum::hooks
