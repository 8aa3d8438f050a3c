// What the SQL functions of the replicated types share: arguments, results, and who writes.
//
// Arguments are detoasted before the boundary: PostgreSQL's calls raise there over nothing that
// owns memory. Inside it, memory for results comes through pg::Try.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "multimaster/crdt/assign.h"
#include "multimaster/crdt/types.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

extern "C" {
#include "utils/array.h"
}

namespace pgquorum::crdt_types {

// The bytes of an argument, valid as long as the call.
inline std::string_view BytesOf(const varlena* value) {
  return {VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value)};
}

// The first argument. A column that nobody has written yet is null, and what is added to it is
// added to an empty value of its type. Null when the caller does not say the type. Raises.
const varlena* FirstOrEmpty(FunctionCallInfo fcinfo);

// A datum with these bytes, a replicated value or a text.
Result<Datum> NewDatum(std::string_view bytes);
// The same for a value that a user has changed: refused above pgquorum.crdt_max_bytes.
Result<Datum> NewChanged(const Result<std::string>& bytes);
// text[]; nulls stay nulls.
Result<Datum> NewTexts(const std::vector<crdt::OptionalText>& texts);

// A plain list of the texts of a text[] argument, in palloc'ed memory; raises. Nulls are refused.
struct TextArray {
  text** elements = nullptr;
  int count = 0;

  std::vector<std::string_view> Views() const;
};
TextArray TextsOf(ArrayType* array);

// New values that show the argument, written by this site. They raise.
Datum CounterOf(crdt::Type type, int64_t value);
Datum SetOf(crdt::Type type, ArrayType* elements);
Datum RegisterOf(crdt::Type type, std::string_view value);

// Bytes from outside: kErrMalformedState for what no writer makes, and for texts that are not valid
// in the database's encoding.
Status CheckForeign(crdt::Type type, std::string_view bytes);

// This site as the settings name it, and the server's clock. AttachClock raises: call it before the
// boundary.
void AttachClock();
crdt::Author Self();

}  // namespace pgquorum::crdt_types
