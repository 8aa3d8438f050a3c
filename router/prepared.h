// Prepared statements of the extended protocol. A client's statement is parsed on whichever backend
// needs it, under a name that all clients with the same text and settings share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "router/query_class.h"
#include "router/session_control.h"
#include "router/wire.h"

namespace pgquorum::router {

inline constexpr std::size_t kMaxParseBytes = std::size_t{16} << 20;
inline constexpr std::size_t kMaxPreparedBytes = std::size_t{64} << 20;  // of one client
inline constexpr std::size_t kMaxBackendStatements = 256;

struct Statement {
  std::string server_name;  // empty for the unnamed statement
  std::string definition;   // the body of Parse behind the name

  std::string_view sql() const { return definition.c_str(); }
};

// What one Parse has made of a statement.
struct Description {
  bool known = false;      // the backend has answered
  uint64_t settings = 0;   // a hash: parsing fixes, for example, the time zone of a literal
  uint64_t shape = 0;      // a hash of the parameters' types, and the columns' names and types
  std::string parameters;  // the body of ParameterDescription
  std::optional<std::vector<uint32_t>> columns;  // their types
  int64_t prepared_at = 0;
  int32_t encoding = 0;                  // in which the server has read the text; 0: not told
  std::optional<bool> standard_strings;  // likewise

  // Takes in a response to Describe.
  void Note(const Message& response);
  bool Matches(const Description& other) const {
    return known && other.known && settings == other.settings && shape == other.shape;
  }
};

struct Prepared {
  std::shared_ptr<const Statement> statement;  // null: there is none
  std::shared_ptr<Description> description;    // null: unnamed, or on a backend in doubt

  bool confirmed() const { return description != nullptr && description->known; }
  NamedStatement Named(const std::string& name) const;
  // Whether another Parse has made the same of it, as far as the client may rely on that.
  bool IsRenewedBy(const Description& again) const;
  // Whether a backend's copy can stand for this one.
  bool IsServedBy(const Prepared& copy) const {
    return copy.description != nullptr &&
           (copy.description == description || description->Matches(*copy.description));
  }
};

// Must outlive the statements that it returns.
class StatementRegistry {
 public:
  std::shared_ptr<const Statement> Intern(std::string_view definition, std::string_view settings);

 private:
  std::unordered_map<std::string, std::weak_ptr<const Statement>> statements_;
  uint64_t count_ = 0;
};

class ClientStatements {
 public:
  const Prepared* Find(std::string_view name) const;
  // Returns what it replaces. An empty `prepared` removes the name.
  Prepared Put(std::string_view name, Prepared prepared);
  // For DEALLOCATE. An empty name removes all that the server has confirmed.
  void Deallocate(std::string_view name);

  // Changes after Begin() can be taken back, for a request that runs again.
  void Begin() { journal_.emplace(); }
  void Commit() { journal_.reset(); }
  void Rollback();

  const auto& all() const { return by_name_; }
  std::size_t bytes() const { return bytes_; }

 private:
  std::map<std::string, Prepared, std::less<>> by_name_;
  std::optional<std::vector<std::pair<std::string, Prepared>>> journal_;
  std::size_t bytes_ = 0;
};

// The named statements that a backend may have.
class BackendStatements {
 public:
  // Counts as a use.
  Prepared* Find(const std::string& server_name);
  void Put(const Prepared& prepared);
  // Removes the least recently used one, if there are too many.
  std::optional<Prepared> Evict();
  void Deallocate(const std::string& server_name);

 private:
  struct Entry {
    Prepared prepared;
    uint64_t used = 0;
  };

  std::unordered_map<std::string, Entry> entries_;
  uint64_t clock_ = 0;
};

}  // namespace pgquorum::router

#include "base/pure.h"
