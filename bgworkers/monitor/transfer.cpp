#include "bgworkers/monitor/transfer.h"

namespace pgquorum::monitor {

using alerts::JobResult;

Transfer::Transfer(const alerts::Job& job)
    : service_(alerts::ServiceOf(job.target).value_or(alerts::Service::kWebhook)),
      message_(alerts::Render(job)) {
  const alerts::Channel& channel = job.channel;
  const bool mail = service_ == alerts::Service::kEmail;
  Set(CURLOPT_URL, channel.url.c_str());
#if LIBCURL_VERSION_NUM >= 0x075500
  Set(CURLOPT_PROTOCOLS_STR, mail ? "smtp,smtps" : "http,https");
#else
  Set(CURLOPT_PROTOCOLS,
      long{mail ? CURLPROTO_SMTP | CURLPROTO_SMTPS : CURLPROTO_HTTP | CURLPROTO_HTTPS});
#endif
#if LIBCURL_VERSION_NUM >= 0x075700
  Set(CURLOPT_QUICK_EXIT, 1L);  // a name lookup that hangs is not waited for
#endif
  // Both override the environment, which differs between nodes and ways to start them.
  Set(CURLOPT_PROXY, channel.proxy.c_str());
  Set(CURLOPT_NOPROXY, "");
  Set(CURLOPT_NOSIGNAL, 1L);
  Set(CURLOPT_FORBID_REUSE, 1L);
  Set(CURLOPT_TIMEOUT_MS, long{alerts::kAttemptTimeoutMs});
  Set(CURLOPT_SSLVERSION, long{CURL_SSLVERSION_TLSv1_2});
  if (!channel.ca_file.empty()) {
    Set(CURLOPT_CAINFO, channel.ca_file.c_str());
    Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
  }
  if (!channel.username.empty()) {
    Set(CURLOPT_USERNAME, channel.username.c_str());
    Set(CURLOPT_PASSWORD, channel.secret.c_str());
  }
  Set(CURLOPT_HEADERFUNCTION, CountAnswer);
  Set(CURLOPT_HEADERDATA, this);
  Set(CURLOPT_WRITEFUNCTION, KeepAnswer);
  Set(CURLOPT_WRITEDATA, this);
  if (mail) {
    ConfigureMail(job);
  } else {
    ConfigureHttp();
  }
}

void Transfer::Append(const std::string& line) {
  curl_slist* list = curl_slist_append(list_.get(), line.c_str());
  configured_ = configured_ && list != nullptr;
  if (list_ == nullptr) {
    list_.reset(list);
  }
}

void Transfer::ConfigureMail(const alerts::Job& job) {
  Append("<" + std::string(alerts::AddressOf(job.target)) + ">");
  Set(CURLOPT_MAIL_RCPT, list_.get());
  Set(CURLOPT_MAIL_FROM, ("<" + job.channel.mail_from + ">").c_str());
  Set(CURLOPT_USE_SSL, long{job.channel.starttls ? CURLUSESSL_ALL : CURLUSESSL_NONE});
  Set(CURLOPT_HTTPPROXYTUNNEL, 1L);
  // libcurl waits for the answer to QUIT without regard to the transfer's timeout.
  Set(CURLOPT_SERVER_RESPONSE_TIMEOUT, long{alerts::kAttemptTimeoutMs / 1000});
  Set(CURLOPT_UPLOAD, 1L);
  Set(CURLOPT_READFUNCTION, ReadMail);
  Set(CURLOPT_READDATA, this);
}

void Transfer::ConfigureHttp() {
  for (const std::string& header : message_.http_headers) {
    Append(header);
  }
  Append("Expect:");
  Set(CURLOPT_HTTPHEADER, list_.get());
  Set(CURLOPT_USERAGENT, "pgquorum");
  Set(CURLOPT_FOLLOWLOCATION, 0L);
  Set(CURLOPT_POSTFIELDS, message_.body.c_str());
}

std::size_t Transfer::ReadMail(char* buffer, std::size_t size, std::size_t count, void* self) {
  auto& transfer = *static_cast<Transfer*>(self);
  const std::size_t copied = transfer.message_.body.copy(buffer, size * count, transfer.uploaded_);
  transfer.uploaded_ += copied;
  return copied;
}

std::size_t Transfer::CountAnswer(char* /*bytes*/, std::size_t size, std::size_t count,
                                  void* self) {
  auto& transfer = *static_cast<Transfer*>(self);
  transfer.answer_bytes_ += size * count;
  return transfer.answer_bytes_ <= kMaxAnswerBytes ? size * count : 0;
}

std::size_t Transfer::KeepAnswer(char* bytes, std::size_t size, std::size_t count, void* self) {
  const std::size_t taken = CountAnswer(bytes, size, count, self);
  try {
    static_cast<Transfer*>(self)->answer_.append(bytes, taken);
  } catch (...) {
    return 0;
  }
  return taken;
}

// Neither libcurl's detailed message nor the server's words are passed on: they may quote a secret.
JobResult Transfer::Judge(CURLcode code) const {
  long status = 0;
  long request_bytes = 0;
  curl_easy_getinfo(easy_.get(), CURLINFO_RESPONSE_CODE, &status);
  curl_easy_getinfo(easy_.get(), CURLINFO_REQUEST_SIZE, &request_bytes);
  const bool mail = service_ == alerts::Service::kEmail;
  // The status counts even if the rest of the answer was too long or too slow.
  if (!mail && status >= 200) {
    curl_off_t retry_after_s = 0;  // libcurl reads both forms: seconds, and a date
    curl_easy_getinfo(easy_.get(), CURLINFO_RETRY_AFTER, &retry_after_s);
    return alerts::JudgeHttpAnswer(service_, status, answer_, retry_after_s);
  }
  if (mail && code == CURLE_OK) {
    return {};
  }
  const std::string reply = mail && status >= 400 ? "SMTP status " + std::to_string(status) : "";
  if (mail && status >= 550 && status <= 553) {
    return {JobResult::Kind::kRejected, reply};
  }
  const std::string error =
      answer_bytes_ > kMaxAnswerBytes ? "the answer is too long" : curl_easy_strerror(code);
  const bool left = mail ? uploaded_ > 0 : request_bytes > 0;
  return {left ? JobResult::Kind::kFailed : JobResult::Kind::kUnreachable,
          reply.empty() ? error : reply + " (" + error + ")"};
}

}  // namespace pgquorum::monitor
