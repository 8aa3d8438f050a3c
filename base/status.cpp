#include "base/status.h"

#include "base/pure.h"

namespace pgquorum {

Status Status::Error(std::string_view sqlstate, std::string message) {
  PGQUORUM_CHECK(sqlstate.size() == 5);
  Status status;
  status.error_.reset(new Texts{std::string(sqlstate), std::move(message), {}, {}});
  return status;
}

Status&& Status::WithDetail(std::string detail) && {
  if (!ok()) {
    error_->detail = std::move(detail);
  }
  return std::move(*this);
}

Status&& Status::WithHint(std::string hint) && {
  if (!ok()) {
    error_->hint = std::move(hint);
  }
  return std::move(*this);
}

std::string Status::ToString() const {
  if (ok()) {
    return "ok";
  }
  return sqlstate() + ": " + message() + (detail().empty() ? "" : " (" + detail() + ")");
}

const Status::Texts& Status::texts() const {
  static const Texts kNone;
  return ok() ? kNone : *error_;
}

Status::Texts* Status::CopyOfError() const {
  return new Texts(*error_);
}

void Status::Delete::operator()(Texts* texts) const {
  delete texts;
}

}  // namespace pgquorum
