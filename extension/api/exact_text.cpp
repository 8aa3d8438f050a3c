// The C function of sql/cluster/exact_text.sql.
#include <new>

#include "pgcommon/exact_text.h"

extern "C" {
#include "utils/builtins.h"
}

PGQUORUM_FUNCTION(pgquorum_exact_text) {
  using pgquorum::pg::ExactOutput;
  FmgrInfo* call = fcinfo->flinfo;
  if (call->fn_extra == nullptr) {
    MemoryContext before = MemoryContextSwitchTo(call->fn_mcxt);
    call->fn_extra = new (palloc(sizeof(ExactOutput))) ExactOutput(get_fn_expr_argtype(call, 0));
    MemoryContextSwitchTo(before);
  }
  auto& output = *static_cast<ExactOutput*>(call->fn_extra);
  PG_RETURN_TEXT_P(cstring_to_text(output(PG_GETARG_DATUM(0))));
}
