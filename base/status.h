// Errors as values for the pure rooms: no exception leaves a public function there.
//
// A Status carries what PostgreSQL's ereport() needs (SQLSTATE, message, detail, hint), so the wall
// (pgcommon) can raise it unchanged. SQLSTATE constants are generated from registry/sqlstates/.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "base/check.h"

namespace pgquorum {

// One pointer, and null for success: what does not fail costs nothing to return, move or destroy.
class [[nodiscard]] Status {
 public:
  Status() = default;  // success
  Status(const Status& other) : error_(other.ok() ? nullptr : other.CopyOfError()) {}
  Status& operator=(const Status& other) { return *this = Status(other); }
  Status(Status&&) = default;
  Status& operator=(Status&&) = default;

  static Status Ok() { return Status(); }

  // `sqlstate` has exactly five characters; `message` follows PostgreSQL's error style guide
  // (lower case first letter, no full stop).
  static Status Error(std::string_view sqlstate, std::string message);

  // A success stays what it is.
  Status&& WithDetail(std::string detail) &&;
  Status&& WithHint(std::string hint) &&;

  bool ok() const { return error_ == nullptr; }
  // Empty for a success.
  const std::string& sqlstate() const { return texts().sqlstate; }
  const std::string& message() const { return texts().message; }
  const std::string& detail() const { return texts().detail; }
  const std::string& hint() const { return texts().hint; }

  // One line for logs: "SQLSTATE: message (detail)".
  std::string ToString() const;

 private:
  struct Texts {
    std::string sqlstate;
    std::string message;
    std::string detail;
    std::string hint;
  };
  // Not inline: every scope that holds a Status would else carry the destructors of four strings.
  struct Delete {
    void operator()(Texts* texts) const;
  };

  const Texts& texts() const;
  Texts* CopyOfError() const;

  std::unique_ptr<Texts, Delete> error_;
};

template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : state_(std::move(value)) {}  // NOLINT: implicit by design, as `return value;`
  Result(Status status) : state_(std::move(status)) {  // NOLINT: as `return Status::Error(...)`
    PGQUORUM_CHECK(!std::get<Status>(state_).ok());
  }

  bool ok() const { return std::holds_alternative<T>(state_); }
  Status status() const { return ok() ? Status::Ok() : std::get<Status>(state_); }

  // Precondition: ok().
  const T& value() const& {
    PGQUORUM_CHECK(ok());
    return std::get<T>(state_);
  }
  T& value() & {
    PGQUORUM_CHECK(ok());
    return std::get<T>(state_);
  }
  T&& value() && {
    PGQUORUM_CHECK(ok());
    return std::get<T>(std::move(state_));
  }

 private:
  std::variant<T, Status> state_;
};

}  // namespace pgquorum

#include "base/pure.h"
