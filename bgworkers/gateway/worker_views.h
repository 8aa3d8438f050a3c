// Fetches views from the consensus worker through the request queue.
#pragma once

#include <map>
#include <string>

#include "monitoring/http/view_cache.h"
#include "pgcommon/async_rows.h"
#include "pgcommon/row_codec.h"

namespace pgquorum::gateway {

class WorkerViews : public http::ViewFetcher {
 public:
  bool Start(const std::string& view) override {
    return requests_.try_emplace(view, view).first->second.Start();
  }

  std::optional<Result<http::Rows>> Poll(const std::string& view) override {
    const std::optional<Result<std::string>> answer = requests_.at(view).Poll();
    if (!answer) {
      return std::nullopt;
    }
    return answer->ok() ? Result<http::Rows>(Decode(answer->value())) : answer->status();
  }

  // Gives the request slots back, before the process exits.
  void Release() { requests_.clear(); }

 private:
  static http::Rows Decode(std::string_view bytes) {
    http::Rows rows;
    for (shared::RowReader reader(bytes); !reader.AtEnd();) {
      http::Row& row = rows.emplace_back();
      for (shared::Cell cell; reader.Next(cell);) {
        row.push_back(cell.null ? std::nullopt : std::optional<std::string>(cell.text));
      }
    }
    return rows;
  }

  std::map<std::string, shmem::AsyncRows> requests_;
};

}  // namespace pgquorum::gateway
