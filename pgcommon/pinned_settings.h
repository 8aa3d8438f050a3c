// The settings that workers and connections between sites depend on. A database's owner can give
// any of them another default with ALTER DATABASE.
#pragma once

namespace pgquorum::replication::server {

struct PinnedSetting {
  const char* name;
  const char* value;
};

// Tells the sender that this site takes a large batch in parts. To release 0.1.0 it is a
// placeholder without meaning.
inline constexpr char kBatchPartsSetting[] = "pgquorum_link.batch_parts";

inline constexpr PinnedSetting kPinnedSettings[] = {
    {kBatchPartsSetting, "on"},
    // Privileges and name resolution.
    {"role", "none"},
    {"row_security", "on"},
    {"search_path", "pg_catalog, pg_temp"},
    // The text form of values in change records.
    {"array_nulls", "on"},
    {"bytea_output", "hex"},
    {"datestyle", "ISO"},
    {"extra_float_digits", "3"},
    {"intervalstyle", "postgres"},
    {"lc_monetary", "C"},
    {"timezone", "UTC"},
    {"xmloption", "content"},
    // The meaning of statements.
    {"backslash_quote", "safe_encoding"},
    {"plpgsql.extra_errors", "none"},
    {"quote_all_identifiers", "off"},
    {"restrict_nonsystem_relation_kind", ""},
    {"standard_conforming_strings", "on"},
    {"transform_null_equals", "off"},
    // Transactions.
    {"default_transaction_isolation", "read committed"},
    {"pgquorum.eager_transactions", "off"},
    {"pgquorum.read_level", "local"},
    {"synchronous_commit", "on"},
    // What ends a statement or a session.
    {"exit_on_error", "off"},
    {"idle_in_transaction_session_timeout", "0"},
    {"idle_session_timeout", "0"},
    {"local_preload_libraries", ""},
    {"lock_timeout", "0"},
    {"pgquorum_link.internal", "on"},  // stands for transaction_timeout (hooks/authentication.cpp)
    {"statement_timeout", "0"},
    // What would write connection strings to the server log.
    {"debug_print_parse", "off"},
    {"debug_print_plan", "off"},
    {"debug_print_rewritten", "off"},
    {"log_parameter_max_length_on_error", "0"},
};

}  // namespace pgquorum::replication::server
