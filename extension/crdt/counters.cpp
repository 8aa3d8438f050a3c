// g_counter and pn_counter.
#include "multimaster/crdt/counter.h"
#include "multimaster/crdt/registry.h"
#include "extension/crdt/values.h"

extern "C" {
#include "utils/fmgrprotos.h"
#include "utils/numeric.h"
}

namespace pgquorum::crdt_types {
namespace {

// Decodes, calls `change`, and encodes.
template <typename Change>
Result<Datum> Changed(std::string_view bytes, Change change) {
  Result<crdt::Counter> counter =
      crdt::Counter::Decode(crdt::TypeOf(bytes).value_or(crdt::Type::kPnCounter), bytes);
  if (!counter.ok()) {
    return counter.status();
  }
  Status status = change(counter.value());
  return status.ok() ? NewChanged(crdt::Encode(counter.value())) : status;
}

// `sign`: of the difference. The smallest bigint has no opposite.
Result<Datum> Add(std::string_view bytes, int64_t difference, int sign) {
  if (sign < 0 && difference == INT64_MIN) {
    return Status::Error("22003", "counter is out of range of bigint")
        .WithHint("The smallest bigint cannot be subtracted.");
  }
  return Changed(
      bytes, [&](crdt::Counter& counter) { return counter.Add(Self().origin, sign * difference); });
}

Result<int64_t> ValueOf(std::string_view bytes) {
  Result<crdt::Counter> counter =
      crdt::Counter::Decode(crdt::TypeOf(bytes).value_or(crdt::Type::kPnCounter), bytes);
  return counter.ok() ? counter.value().Value() : counter.status();
}

Datum AddArguments(FunctionCallInfo fcinfo, int sign) {
  const varlena* value = PG_ARGISNULL(1) ? nullptr : FirstOrEmpty(fcinfo);
  if (value == nullptr) {
    PG_RETURN_NULL();
  }
  int64_t difference = PG_GETARG_INT64(1);
  AttachClock();
  return pg::Boundary([&] { return Add(BytesOf(value), difference, sign); });
}

}  // namespace

Datum CounterOf(crdt::Type type, int64_t value) {
  AttachClock();
  return pg::Boundary([&] {
    return Changed(crdt::Empty(type),
                   [&](crdt::Counter& counter) { return counter.Add(Self().origin, value); });
  });
}

}  // namespace pgquorum::crdt_types

using namespace pgquorum;  // lint: allow(using) C entry points

PGQUORUM_FUNCTION(pgquorum_g_counter_of) {
  return crdt_types::CounterOf(crdt::Type::kGCounter, PG_GETARG_INT64(0));
}

PGQUORUM_FUNCTION(pgquorum_pn_counter_of) {
  return crdt_types::CounterOf(crdt::Type::kPnCounter, PG_GETARG_INT64(0));
}

PGQUORUM_FUNCTION(pgquorum_counter_add) {
  return crdt_types::AddArguments(fcinfo, 1);
}

PGQUORUM_FUNCTION(pgquorum_counter_subtract) {
  return crdt_types::AddArguments(fcinfo, -1);
}

PGQUORUM_FUNCTION(pgquorum_counter_reset) {
  const varlena* value = PG_GETARG_VARLENA_PP(0);
  return pg::Boundary([&] {
    return crdt_types::Changed(crdt_types::BytesOf(value),
                               [](crdt::Counter& counter) { return counter.Reset(); });
  });
}

PGQUORUM_FUNCTION(pgquorum_counter_value) {
  const varlena* argument = PG_GETARG_VARLENA_PP(0);
  int64_t value = pg::Boundary([&] { return crdt_types::ValueOf(crdt_types::BytesOf(argument)); });
  return Int64GetDatum(value);
}

// State of sum(): null until a counter has come.
PGQUORUM_FUNCTION(pgquorum_counter_sum) {
  if (PG_ARGISNULL(1)) {
    if (PG_ARGISNULL(0)) {
      PG_RETURN_NULL();
    }
    return PG_GETARG_DATUM(0);
  }
  const varlena* argument = PG_GETARG_VARLENA_PP(1);
  int64_t value = pg::Boundary([&] { return crdt_types::ValueOf(crdt_types::BytesOf(argument)); });
  Datum number = NumericGetDatum(int64_to_numeric(value));
  return PG_ARGISNULL(0) ? number : DirectFunctionCall2(numeric_add, PG_GETARG_DATUM(0), number);
}
