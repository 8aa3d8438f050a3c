#include "router/prepared.h"

#include <algorithm>

#include "router/control.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

// The server ignores the rest.
constexpr std::size_t kMaxStatementNameBytes = 63;

std::size_t BytesOf(std::string_view name, const Prepared& prepared) {
  constexpr std::size_t kOverheadBytes = 512;
  return prepared.statement == nullptr
             ? 0
             : name.size() + prepared.statement->definition.size() + kOverheadBytes;
}

}  // namespace

void Description::Note(const Message& response) {
  known = known || response.type == 'T' || response.type == 'n';
  if (response.type == 't') {
    parameters = response.body();
    shape = std::hash<std::string>()(parameters);
  } else if (response.type == 'T') {
    std::string row;
    std::vector<uint32_t>& types = columns.emplace();
    FieldReader fields(response.body());
    for (fields.Bytes(2); !fields.rest().empty(); fields.Bytes(2)) {
      row += Terminated(fields.String());
      fields.Bytes(6);  // the table and column that it comes from
      types.push_back(FieldReader(fields.rest()).Int32());
      row += fields.Bytes(10);
    }
    shape = shape * 31 + std::hash<std::string>()(row);
  }
}

bool Prepared::IsRenewedBy(const Description& again) const {
  const bool recoded =
      again.encoding != description->encoding && again.encoding != 0 && description->encoding != 0;
  const bool reescaped = again.standard_strings && description->standard_strings &&
                         again.standard_strings != description->standard_strings;
  return again.shape == description->shape &&
         !(reescaped && statement->sql().find('\\') != std::string_view::npos) &&
         !(recoded &&
           std::ranges::any_of(statement->sql(), [](char c) { return (c & 0x80) != 0; }));
}

NamedStatement Prepared::Named(const std::string& name) const {
  NamedStatement named{name, statement->server_name, std::string(statement->sql()),
                       {},   description->columns,   description->prepared_at};
  FieldReader types(description->parameters);
  for (types.Bytes(2); !types.rest().empty();) {
    named.parameter_types.push_back(types.Int32());
  }
  return named;
}

std::shared_ptr<const Statement> StatementRegistry::Intern(std::string_view definition,
                                                           std::string_view settings) {
  std::string key = std::to_string(settings.size()) + ":";
  const auto entry = statements_.try_emplace(std::move(key.append(settings).append(definition)));
  std::shared_ptr<const Statement> statement = entry.first->second.lock();
  if (statement == nullptr) {
    const auto forget = [this, name = &entry.first->first](const Statement* unused) {
      statements_.erase(statements_.find(*name));
      delete unused;
    };
    statement.reset(new Statement{std::string(kStatementPrefix) + std::to_string(++count_),
                                  std::string(definition)},
                    forget);
    entry.first->second = statement;
  }
  return statement;
}

const Prepared* ClientStatements::Find(std::string_view name) const {
  const auto found = by_name_.find(name.substr(0, kMaxStatementNameBytes));
  return found == by_name_.end() ? nullptr : &found->second;
}

Prepared ClientStatements::Put(std::string_view name, Prepared prepared) {
  name = name.substr(0, kMaxStatementNameBytes);
  auto entry = by_name_.find(name);
  if (entry == by_name_.end()) {
    if (prepared.statement == nullptr) {
      return {};
    }
    entry = by_name_.emplace(name, Prepared()).first;
  }
  bytes_ += BytesOf(name, prepared) - BytesOf(name, entry->second);
  Prepared previous = std::exchange(entry->second, std::move(prepared));
  if (journal_) {
    journal_->emplace_back(name, previous);
  }
  if (entry->second.statement == nullptr) {
    by_name_.erase(entry);
  }
  return previous;
}

void ClientStatements::Deallocate(std::string_view name) {
  std::vector<std::string> names;
  for (const auto& [own_name, prepared] : by_name_) {
    if ((name.empty() || own_name == name) && prepared.confirmed()) {
      names.push_back(own_name);
    }
  }
  for (const std::string& own_name : names) {
    Put(own_name, {});
  }
}

void ClientStatements::Rollback() {
  auto changes = std::exchange(journal_, std::nullopt);
  for (; changes && !changes->empty(); changes->pop_back()) {
    Put(changes->back().first, changes->back().second);
  }
}

Prepared* BackendStatements::Find(const std::string& server_name) {
  const auto found = entries_.find(server_name);
  if (found == entries_.end()) {
    return nullptr;
  }
  found->second.used = ++clock_;
  return &found->second.prepared;
}

void BackendStatements::Put(const Prepared& prepared) {
  entries_[prepared.statement->server_name] = {prepared, ++clock_};
}

std::optional<Prepared> BackendStatements::Evict() {
  if (entries_.size() <= kMaxBackendStatements) {
    return std::nullopt;
  }
  const auto oldest =
      std::min_element(entries_.begin(), entries_.end(),
                       [](const auto& a, const auto& b) { return a.second.used < b.second.used; });
  return std::move(entries_.extract(oldest).mapped().prepared);
}

// A statement whose Parse is still on its way comes after the DEALLOCATE.
void BackendStatements::Deallocate(const std::string& server_name) {
  std::erase_if(entries_, [&server_name](const auto& entry) {
    return (server_name.empty() || entry.first == server_name) && entry.second.prepared.confirmed();
  });
}

}  // namespace pgquorum::router
