#include "monitoring/alerts/message.h"

#include <gtest/gtest.h>

namespace pgquorum::alerts {
namespace {

Job SampleJob(const std::string& target, Phase phase = Phase::kFiring) {
  Job job;
  job.target = job.channel.name = target;
  job.channel.mail_from = "db@example.com";
  job.alert.id = 255;
  job.alert.rule = "lag";
  job.alert.subject = "node2";
  job.alert.severity = Severity::kHigh;
  job.alert.state = State::kResolved;
  job.alert.fired_us = 1'709'251'199'123'456;
  job.alert.resolved_us = job.alert.fired_us + 1'000'000;
  job.phase = phase;
  job.cluster = "shop\r\nBcc: x@example.com";
  job.message = "<!channel> \"&\" \xff\r\n.\r\nQUIT";
  return DecodeJob(Encode(job)).value_or(Job());
}

void ExpectParts(const Job& job, std::initializer_list<const char*> parts) {
  const std::string body = Render(job).body;
  for (const char* part : parts) {
    EXPECT_NE(body.find(part), std::string::npos) << part << " is not in " << body;
  }
}

TEST(Message, TextAddsNoHeaderToAMailAndDoesNotEndIt) {
  ExpectParts(SampleJob("email:a@example.com"),
              {"\r\nSubject: [firing, high] shop??Bcc: x@example.com: lag on node2\r\n",
               "\r\nDate: 29 Feb 2024 23:59:59 +0000\r\n", "=EF=BF=BD=0D\r\n=2E=0D\r\nQUIT"});
}

TEST(Message, TextMentionsNobodyInSlack) {
  ExpectParts(SampleJob("slack:#db"), {R"("channel":"#db")", R"(&lt;!channel&gt; \"&amp;\")"});
}

TEST(Message, PagerDutyResolvesWhatWasTriggered) {
  const char* key = R"("dedup_key":"pgquorum-00000000000000ff")";
  ExpectParts(SampleJob("pagerduty:db"), {key, R"("event_action":"trigger")",
                                          R"("severity":"error")", "2024-02-29T23:59:59.123Z"});
  ExpectParts(SampleJob("pagerduty:db", Phase::kResolved), {key, R"("event_action":"resolve")"});
}

TEST(Message, ALateNotificationReportsItsOwnState) {
  ExpectParts(SampleJob("webhook:a"), {R"("state":"firing")", R"("resolved_at":null)"});
  ExpectParts(SampleJob("webhook:a", Phase::kResolved),
              {R"("state":"resolved")", R"("resolved_at":"2024-03-01T00:00:00.123Z")"});
}

TEST(Message, AReminderHasItsOwnIdAndDate) {
  Job job = SampleJob("email:a@example.com");
  job.reminder = 2;
  job.started_us = job.alert.fired_us + 3'600'000'000;
  job = DecodeJob(Encode(job)).value_or(Job());
  ExpectParts(job, {"Message-ID: <00000000000000ff-firing-reminder2-0@", "Reminder: 2",
                    "In-Reply-To: <00000000000000ff-firing-0@", "Date: 01 Mar 2024 00:59:59"});
}

TEST(Message, RetryAfterIsBounded) {
  for (const auto& [status, asked, granted] : {std::tuple(429, int64_t{7}, 7),
                                               {503, INT64_MAX, kMaxRetryAfterS},
                                               {503, -5, 0},
                                               {200, 7, 0},
                                               {301, 7, 0},
                                               {413, 7, 0}}) {
    EXPECT_EQ(JudgeHttpAnswer(Service::kWebhook, status, "", asked).retry_after_s, granted);
  }
}

TEST(Message, AnswersAreJudged) {
  using Kind = JobResult::Kind;
  for (const auto& [status, body, kind] :
       {std::tuple(200, "ok", Kind::kSent),
        {200, R"({"ok":true})", Kind::kSent},
        {200, R"({"ok":false,"error":"invalid_auth"})", Kind::kFailed},
        {200, R"({"ok":false,"error":"channel_not_found"})", Kind::kRejected},
        {200, R"({"ok":false,"error":7})", Kind::kFailed},
        {302, "", Kind::kFailed},
        {400, "", Kind::kRejected},
        {429, "", Kind::kFailed}}) {
    EXPECT_EQ(JudgeHttpAnswer(Service::kSlack, status, body).kind, kind) << status << body;
  }
}

}  // namespace
}  // namespace pgquorum::alerts
