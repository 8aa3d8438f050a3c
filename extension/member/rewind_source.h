#pragma once

struct ParseState;
struct Query;

namespace pgquorum::member {

// Replaces the query if it is pg_rewind's listing of the files.
void FilterRewindListing(ParseState* state, Query* query);

}  // namespace pgquorum::member
