// One notification on its way, as a transfer of libcurl. Calls nothing of PostgreSQL.
#pragma once

#include <curl/curl.h>

#include <memory>
#include <string>
#include <string_view>

#include "monitoring/alerts/job.h"
#include "monitoring/alerts/message.h"

namespace pgquorum::monitor {

class Transfer {
 public:
  static constexpr std::size_t kMaxAnswerBytes = std::size_t{64} << 10;  // with its headers

  explicit Transfer(const alerts::Job& job);
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;

  // Null if libcurl has refused an option: nothing is sent with a protection missing.
  CURL* handle() const { return configured_ ? easy_.get() : nullptr; }
  alerts::JobResult Judge(CURLcode code) const;

 private:
  template <typename T>
  void Set(CURLoption option, T value) {
    configured_ = configured_ && curl_easy_setopt(easy_.get(), option, value) == CURLE_OK;
  }
  void Append(const std::string& line);
  void ConfigureMail(const alerts::Job& job);
  void ConfigureHttp();

  static std::size_t ReadMail(char* buffer, std::size_t size, std::size_t count, void* self);
  static std::size_t CountAnswer(char* bytes, std::size_t size, std::size_t count, void* self);
  static std::size_t KeepAnswer(char* bytes, std::size_t size, std::size_t count, void* self);

  alerts::Service service_;
  alerts::Message message_;
  std::size_t uploaded_ = 0;
  std::size_t answer_bytes_ = 0;
  std::string answer_;
  // HTTP headers, or the mail's recipient.
  std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)> list_{nullptr, curl_slist_free_all};
  std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> easy_{curl_easy_init(), curl_easy_cleanup};
  bool configured_ = easy_ != nullptr;
};

}  // namespace pgquorum::monitor
