#include "monitoring/alerts/message.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "base/utc_time.h"
#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

using Json = nlohmann::json;

std::string Dump(const Json& json) {
  return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

// ISO 8601 in UTC, or with `mail` the form of RFC 5322.
std::string TimeText(int64_t unix_us, bool mail = false) {
  const UtcTime time(unix_us);
  std::array<char, 96> text{};
  if (mail) {
    const char* months = "JanFebMarAprMayJunJulAugSepOctNovDec";
    (void)snprintf(text.data(), text.size(), "%02d %.3s %d %02d:%02d:%02d +0000", time.day,
                   months + std::ptrdiff_t{3} * (time.month - 1), time.year, time.hour, time.minute,
                   time.second);
  } else {
    (void)snprintf(text.data(), text.size(), "%d-%02d-%02dT%02d:%02d:%02d.%03dZ", time.year,
                   time.month, time.day, time.hour, time.minute, time.second,
                   time.microsecond / 1000);
  }
  return text.data();
}

// The alert may be further than the notification that is being sent.
std::string StateText(const Job& job) {
  const bool behind = job.phase == Phase::kFiring && job.alert.state == State::kResolved;
  return ToString(behind ? State::kFiring : job.alert.state);
}

int64_t TimeOf(const Job& job) {
  if (job.reminder > 0) {
    return job.started_us;
  }
  return job.phase == Phase::kResolved ? job.alert.resolved_us : job.alert.fired_us;
}

std::string NotificationId(const Job& job) {
  return IdText(job.alert.id) + "-" + StateText(job) +
         (job.reminder == 0 ? "" : "-reminder" + std::to_string(job.reminder));
}

std::string Title(const Job& job) {
  const Alert& alert = job.alert;
  const std::string subject = alert.subject == "cluster" ? "" : " on " + alert.subject;
  return Printable("[" + StateText(job) + ", " + ToString(alert.severity) + "] " + job.cluster +
                       ": " + alert.rule + subject,
                   250);
}

std::string Explanation(const Job& job) {
  const Alert& alert = job.alert;
  std::string text = job.message.empty() ? "" : job.message + "\n\n";
  const auto line = [&text](const char* label, const std::string& value) {
    text += value.empty() ? "" : label + (": " + value) + "\n";
  };
  line("Condition", job.condition);
  line("Value when it fired", alert.value);
  line("Fired", TimeText(alert.fired_us));
  line("Reminder", job.reminder == 0 ? "" : std::to_string(job.reminder));
  line("Resolved", job.phase == Phase::kResolved ? TimeText(alert.resolved_us) : "");
  line("Seen by", alert.observer + (alert.without_quorum ? ", without a quorum" : ""));
  return text;
}

Json Details(const Job& job) {
  const Alert& alert = job.alert;
  const auto or_null = [](const std::string& text) { return text.empty() ? Json() : Json(text); };
  Json json = Json::object();
  json["id"] = IdText(alert.id);
  json["cluster"] = job.cluster;
  json["name"] = alert.rule;
  json["subject"] = alert.subject;
  json["state"] = StateText(job);
  json["severity"] = ToString(alert.severity);
  json["summary"] = Title(job);
  json["condition"] = or_null(job.condition);
  json["value"] = or_null(alert.value);
  json["message"] = or_null(job.message);
  json["fired_at"] = TimeText(alert.fired_us);
  json["resolved_at"] = or_null(job.phase == Phase::kResolved ? TimeText(alert.resolved_us) : "");
  json["reminder"] = job.reminder;
  json["seen_by"] = alert.observer;
  json["without_quorum"] = alert.without_quorum;
  return json;
}

// Only letters, digits and harmless signs stay as they are, so no line of it ends the mail.
std::string QuotedPrintable(std::string_view text) {
  std::string encoded;
  std::size_t column = 0;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '\n' || column >= 72) {
      encoded += c == '\n' ? "\r\n" : "=\r\n";
      column = 0;
    }
    if (c == '\n') {
      continue;
    }
    const bool trailing_space = c == ' ' && (i + 1 == text.size() || text[i + 1] == '\n');
    if (IsPrintable(c) && c != '=' && !trailing_space && (c != '.' || column > 0)) {
      encoded += c;
      ++column;
    } else {
      const auto byte = static_cast<unsigned char>(c);
      encoded += {'=', "0123456789ABCDEF"[byte >> 4], "0123456789ABCDEF"[byte & 15]};
      column += 3;
    }
  }
  return encoded;
}

std::string Mail(const Job& job) {
  const std::string& from = job.channel.mail_from;
  const auto position = std::find_if(job.alert.deliveries.begin(), job.alert.deliveries.end(),
                                     [&](const Delivery& one) { return one.target == job.target; });
  const std::string id_tail = "-" + std::to_string(position - job.alert.deliveries.begin()) + "@" +
                              from.substr(from.find('@') + 1) + ">";
  std::string mail;
  const auto header = [&mail](const char* name, std::string_view value) {
    mail += name + (": " + Printable(value, 900)) + "\r\n";
  };
  header("From", from);
  header("To", AddressOf(job.target));
  header("Subject", Title(job));
  header("Date", TimeText(TimeOf(job), true));
  header("Message-ID", "<" + NotificationId(job) + id_tail);
  if (job.phase == Phase::kResolved || job.reminder > 0) {
    header("In-Reply-To", "<" + IdText(job.alert.id) + "-firing" + id_tail);
  }
  header("Auto-Submitted", "auto-generated");
  header("MIME-Version", "1.0");
  header("Content-Type", "text/plain; charset=utf-8");
  header("Content-Transfer-Encoding", "quoted-printable");
  const auto valid_utf8 = Json::parse(Dump(Explanation(job)), nullptr, false).get<std::string>();
  return mail + "\r\n" + QuotedPrintable(valid_utf8);
}

// Slack reads <...> as a link or a mention, also without its markup.
Json SlackBody(const Job& job) {
  std::string text;
  for (const char c : Title(job) + "\n" + Explanation(job)) {
    const char* entity = c == '&' ? "&amp;" : c == '<' ? "&lt;" : c == '>' ? "&gt;" : nullptr;
    text += entity == nullptr ? std::string(1, c) : entity;
  }
  Json json = Json::object();
  json["channel"] = AddressOf(job.target);
  json["text"] = text;
  json["mrkdwn"] = false;
  return json;
}

Json PagerDutyBody(const Job& job) {
  const Alert& alert = job.alert;
  Json json = Json::object();
  json["routing_key"] = job.channel.secret;
  json["dedup_key"] = "pgquorum-" + IdText(alert.id);
  json["event_action"] = job.phase == Phase::kResolved ? "resolve" : "trigger";
  if (job.phase == Phase::kFiring) {
    Json& payload = json["payload"];
    payload["summary"] = Title(job) + (job.message.empty() ? "" : ": " + job.message);
    payload["source"] = alert.subject == "cluster" ? job.cluster : alert.subject;
    payload["severity"] = alert.severity == Severity::kHigh ? "error" : ToString(alert.severity);
    payload["timestamp"] = TimeText(alert.fired_us);
    payload["group"] = job.cluster;
    payload["class"] = alert.rule;
    payload["custom_details"] = Details(job);
  }
  return json;
}

// chat.postMessage reports an error with status 200.
JobResult JudgeSlackAnswer(std::string_view body) {
  const Json json = Json::parse(body, nullptr, false);
  if (!json.is_object() || !json.contains("ok") || json["ok"] == true) {
    return {};
  }
  const bool named = json.contains("error") && json["error"].is_string();
  const std::string code = named ? json["error"].get<std::string>() : "";
  const bool target =
      code == "channel_not_found" || code == "not_in_channel" || code == "is_archived";
  return {target ? JobResult::Kind::kRejected : JobResult::Kind::kFailed,
          "Slack answers " + (IsWord(code, "_") && code.size() <= 40 ? code : "with an error")};
}

}  // namespace

Message Render(const Job& job) {
  const Service service = ServiceOf(job.target).value_or(Service::kWebhook);
  if (service == Service::kEmail) {
    return {{}, Mail(job)};
  }
  Message message{{"Content-Type: application/json; charset=utf-8"}, ""};
  if (service == Service::kPagerDuty) {
    message.body = Dump(PagerDutyBody(job));
    return message;
  }
  if (!job.channel.secret.empty() && job.channel.username.empty()) {
    message.http_headers.push_back("Authorization: Bearer " + job.channel.secret);
  }
  if (service == Service::kWebhook) {
    message.http_headers.push_back("Idempotency-Key: " + NotificationId(job));
  }
  message.body = Dump(service == Service::kSlack ? SlackBody(job) : Details(job));
  return message;
}

JobResult JudgeHttpAnswer(Service service, int64_t status, std::string_view body,
                          int64_t retry_after_s) {
  if (status / 100 == 2) {
    return service == Service::kSlack ? JudgeSlackAnswer(body) : JobResult();
  }
  // Other errors, such as 401 and 404, end when somebody repairs the channel.
  const bool rejected = status == 400 || status == 413 || status == 422;
  JobResult result{rejected ? JobResult::Kind::kRejected : JobResult::Kind::kFailed,
                   "HTTP status " + std::to_string(status)};
  if (status / 100 == 3) {
    result.error += "; redirects are not followed";
  } else if (!rejected && retry_after_s > 0) {
    result.retry_after_s = static_cast<uint16_t>(std::min<int64_t>(retry_after_s, kMaxRetryAfterS));
    result.error += "; retry after " + std::to_string(result.retry_after_s) + " s";
  }
  return result;
}

}  // namespace pgquorum::alerts
