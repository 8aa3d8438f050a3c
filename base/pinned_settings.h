// The settings that our own sessions depend on: connections between servers, those of the command
// line and of the programs that we start, and workers. postgresql.conf, ALTER DATABASE and ALTER
// ROLE can give each of them another default. What a connection asks for at its login outranks all.
#pragma once

#include <array>
#include <cstddef>

namespace pgquorum::pinned {

// A session pins the groups that it depends on.
using Groups = unsigned;
inline constexpr Groups kRole = 1U << 0;
inline constexpr Groups kLimits = 1U << 1;  // what ends or disturbs a statement or a session
inline constexpr Groups kTransactions = 1U << 2;
// Set after the login, because target_session_attrs finds the primary by it.
inline constexpr Groups kWritable = 1U << 3;
inline constexpr Groups kOutput = 1U << 4;      // the text form of values
inline constexpr Groups kTimeZone = 1U << 5;    // the same, where no person reads it
inline constexpr Groups kInput = 1U << 6;       // the meaning of values and names
inline constexpr Groups kStatements = 1U << 7;  // the meaning of statements
inline constexpr Groups kSites = 1U << 8;       // for writing another cluster's rows
// An older server would refuse a login that names one of these. So a server sets those that it has
// when a login has kOwnLogin.
inline constexpr Groups kSetByServer = 1U << 9;
inline constexpr Groups kLimitsOf17 = 1U << 10;

// For a server whose major version is known, and which may run without pgquorum.
constexpr Groups LimitsOfVersion(int major) {
  return major >= 17 ? kLimitsOf17 : 0;
}

// Between servers, values travel in this form.
inline constexpr Groups kValueText = kOutput | kTimeZone | kInput;
// For a user's statements, or those of PostgreSQL's programs.
inline constexpr Groups kUndisturbed = kRole | kLimits | kTransactions;
// For our statements.
inline constexpr Groups kOwnStatements = kUndisturbed | kOutput | kInput | kStatements;
// For multi-master and distributed tables: their connections and their workers.
inline constexpr Groups kBetweenClusters = kOwnStatements | kTimeZone | kWritable | kSites;

inline constexpr char kOwnLogin[] = "pgquorum_link.internal=on";
// Of the command line. A session that has this setting has got the options of our login, so it is
// not a pooler's.
inline constexpr char kCommandMark[] = "pgquorum_link.command";
// Tells the sender that this site takes a large batch in parts. To release 0.1.0 it is a
// placeholder without meaning.
inline constexpr char kBatchPartsSetting[] = "pgquorum_link.batch_parts";

// Begins a connection string that we compose for one server. libpq would otherwise take these from
// the environment, and go to another server or refuse this one.
inline constexpr char kNamedServer[] =
    "hostaddr='' target_session_attrs=any channel_binding=prefer gssencmode=disable ";

struct Setting {
  Groups groups;
  const char* name;  // spelled as the server reports it
  const char* value;
};

inline constexpr auto kSettings = std::to_array<Setting>({
    {kRole, "role", "none"},

    {kLimits, "client_min_messages", "notice"},
    {kLimits, "exit_on_error", "off"},
    {kLimits, "idle_in_transaction_session_timeout", "0"},
    {kLimits, "idle_session_timeout", "0"},
    {kLimits, "local_preload_libraries", ""},
    {kLimits, "lock_timeout", "0"},
    {kLimits, "pgquorum_link.internal", "on"},
    {kLimits, "statement_timeout", "0"},

    // A standby refuses SERIALIZABLE.
    {kTransactions, "default_transaction_deferrable", "off"},
    {kTransactions, "default_transaction_isolation", "read committed"},
    {kWritable, "default_transaction_read_only", "off"},

    {kOutput, "bytea_output", "hex"},
    {kOutput, "DateStyle", "ISO"},
    {kOutput, "extra_float_digits", "3"},
    {kOutput, "IntervalStyle", "postgres"},
    {kOutput, "lc_monetary", "C"},
    {kTimeZone, "TimeZone", "UTC"},

    {kInput, "array_nulls", "on"},
    {kInput, "search_path", "pg_catalog, pg_temp"},
    {kInput, "xmloption", "content"},

    {kStatements, "backslash_quote", "safe_encoding"},
    {kStatements, "gin_fuzzy_search_limit", "0"},
    {kStatements, "pgquorum.read_level", "local"},
    {kStatements, "plpgsql.extra_errors", "none"},
    {kStatements, "quote_all_identifiers", "off"},
    {kStatements, "row_security", "on"},
    {kStatements, "standard_conforming_strings", "on"},
    {kStatements, "transform_null_equals", "off"},

    {kSites, kBatchPartsSetting, "on"},
    {kSites, "pgquorum.eager_transactions", "off"},
    {kSites, "synchronous_commit", "on"},
    // These would write connection strings to the server log.
    {kSites, "debug_print_parse", "off"},
    {kSites, "debug_print_plan", "off"},
    {kSites, "debug_print_rewritten", "off"},
    {kSites, "log_parameter_max_length_on_error", "0"},

    {kSites | kSetByServer, "restrict_nonsystem_relation_kind", ""},
    {kSetByServer, "pgquorum.read_from_leader", "off"},
    {kSetByServer, "pgquorum.read_write_split", "off"},
    {kSetByServer | kLimitsOf17, "transaction_timeout", "0"},
});

// libpq's `options`, or PGOPTIONS, for these groups but kWritable. It has no destructor.
class LoginOptions {
 public:
  constexpr explicit LoginOptions(Groups groups = 0) {
    for (const Setting& setting : kSettings) {
      if ((setting.groups & groups & ~kWritable) != 0) {
        Add(setting);
      }
    }
  }

  // One of kSettings that it does not have yet.
  constexpr void Add(const Setting& setting) {
    Append(" -c ");
    Append(setting.name);
    Append("=");
    Append(setting.value, true);
  }

  // Begins with a blank, unless it is empty.
  constexpr const char* c_str() const { return text_.data(); }

 private:
  constexpr void Append(const char* text, bool escaped = false) {
    for (; *text != '\0'; ++text) {
      if (escaped && *text == ' ') {
        text_[size_++] = '\\';
      }
      text_[size_++] = *text;
    }
  }

  std::array<char, 1536> text_ = {};
  std::size_t size_ = 0;
};
static_assert(LoginOptions(~Groups{0}).c_str()[1535] == '\0', "all settings fit");

}  // namespace pgquorum::pinned

#include "base/pure.h"
