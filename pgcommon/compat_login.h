// The part of compat.h about authentication.
#pragma once

#include "pgcommon/port.h"

extern "C" {
#include "miscadmin.h"
}

namespace pgquorum::compat {

// What SYSTEM_USER shows. The server refuses to authenticate a second time without this.
inline void ForgetAuthenticatedIdentity([[maybe_unused]] Port& port) {
#if PG_VERSION_NUM >= 160000
  MyClientConnectionInfo.authn_id = nullptr;
#else
  port.authn_id = nullptr;
#endif
}

}  // namespace pgquorum::compat
