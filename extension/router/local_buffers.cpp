#include "extension/router/local_buffers.h"

#include "pgcommon/compat.h"

extern "C" {
#include "executor/instrument.h"
#include "storage/buf_internals.h"
#include "storage/bufmgr.h"
}

#include <utility>

#include "pgcommon/compat_session.h"

namespace pgquorum::router::server {
namespace {

GucIntCheckHook g_check_temp_buffers = nullptr;
int64 g_local_accesses_of_others = 0;

int64 LocalAccesses() {
  return pgBufferUsage.local_blks_hit + pgBufferUsage.local_blks_read +
         pgBufferUsage.local_blks_written;
}

template <typename T>
bool Enlarge(T*& array, int count) {
  void* larger = calloc(count, sizeof(T));
  if (larger != nullptr) {
    memcpy(larger, array, NLocBuffer * sizeof(T));
    free(std::exchange(array, static_cast<T*>(larger)));
  }
  return larger != nullptr;
}

// None may be pinned. They cannot become fewer, because the clock hand is private to the server.
bool ProvideLocalBuffers(int count) {
  if (NLocBuffer == 0 || count <= NLocBuffer) {
    return true;
  }
  if (!Enlarge(LocalBufferDescriptors, count) || !Enlarge(LocalBufferBlockPointers, count) ||
      !Enlarge(LocalRefCount, count)) {
    return false;
  }
  for (; NLocBuffer < count; ++NLocBuffer) {
    BufferDesc& buffer = LocalBufferDescriptors[NLocBuffer];
    buffer.buf_id = -NLocBuffer - 2;
    compat::ClearPendingIo(buffer);
  }
  return true;
}

bool CheckTempBuffers(int* count, void** extra, GucSource source) {
  if (source == PGC_S_TEST || LocalAccesses() != g_local_accesses_of_others) {
    return *count == num_temp_buffers || g_check_temp_buffers(count, extra, source);
  }
  if (!ProvideLocalBuffers(*count)) {
    GUC_check_errcode(ERRCODE_OUT_OF_MEMORY);
    return false;
  }
  return true;
}

}  // namespace

void ShareLocalBuffers() {
  auto* setting = reinterpret_cast<config_int*>(
      const_cast<config_generic*>(compat::FindSetting("temp_buffers")));
  g_check_temp_buffers = std::exchange(setting->check_hook, CheckTempBuffers);
}

void HandOverLocalBuffers() {
  g_local_accesses_of_others = LocalAccesses();
  ProvideLocalBuffers(num_temp_buffers);  // the last client may have chosen fewer
}

}  // namespace pgquorum::router::server
