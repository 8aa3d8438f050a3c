// The error boundary that every SQL function and hook has: a C++ exception becomes an error.
// Part of pgcommon/pg.h.
#pragma once

#include <exception>
#include <new>

extern "C" {
#include "postgres.h"
}

namespace pgquorum::pg {

namespace internal {

struct CaughtException {
  int sqlstate;
  char message[256];
};

// Only inside a catch block.
[[gnu::cold, gnu::noinline]] inline void DescribeException(CaughtException& caught) noexcept {
  caught.sqlstate = ERRCODE_INTERNAL_ERROR;
  try {
    throw;
  } catch (const std::bad_alloc&) {
    caught.sqlstate = ERRCODE_OUT_OF_MEMORY;
    strlcpy(caught.message, "out of memory", sizeof(caught.message));
  } catch (const std::exception& e) {
    snprintf(caught.message, sizeof(caught.message), "unexpected C++ exception: %s", e.what());
  } catch (...) {
    strlcpy(caught.message, "unexpected C++ exception", sizeof(caught.message));
  }
}

// An exception that has crossed a PG_TRY has skipped its cleanup, so the session cannot go on.
[[noreturn, gnu::cold, gnu::noinline]] inline void RaiseException(const CaughtException& caught,
                                                                  sigjmp_buf* handler,
                                                                  ErrorContextCallback* context) {
  const int level = PG_exception_stack == handler ? ERROR : FATAL;
  PG_exception_stack = handler;
  error_context_stack = context;
  ereport(level, (errcode(caught.sqlstate), errmsg_internal("%s", caught.message)));
  pg_unreachable();
}

}  // namespace internal

// Runs `body`, which may raise PostgreSQL errors: this frame owns nothing.
template <typename F>
auto Entry(F body) {
  sigjmp_buf* const handler = PG_exception_stack;
  ErrorContextCallback* const context = error_context_stack;
  internal::CaughtException caught;
  try {
    return body();
  } catch (...) {
    internal::DescribeException(caught);
  }
  // After the catch block, or the exception would never be freed.
  internal::RaiseException(caught, handler, context);
}

}  // namespace pgquorum::pg
