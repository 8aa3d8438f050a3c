// A progress bar for a base backup, on standard error if that is a terminal.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "cli/common/sql.h"

namespace pgquorum::cli {

class CopyProgress {
 public:
  // The backup's connection has this application_name.
  explicit CopyProgress(std::string application) : application_(std::move(application)) {}
  ~CopyProgress();
  CopyProgress(const CopyProgress&) = delete;
  CopyProgress& operator=(const CopyProgress&) = delete;

  // Whether anybody would see it.
  static bool Wanted();

  // A server that may be sending the backup. One that could not be reached is left out.
  void AddSource(Result<Connection> source);
  // Asks the sources and redraws.
  void Update();

 private:
  std::string application_;
  std::vector<Connection> sources_;
  bool drawn_ = false;
};

}  // namespace pgquorum::cli
