#include "monitoring/alerts/channel.h"

#include <gtest/gtest.h>

#include "monitoring/alerts/job.h"
#include "monitoring/alerts/sender.h"

namespace pgquorum::alerts {
namespace {

TEST(Target, TheDocumentedOnesAreAccepted) {
  const auto targets = ParseTargets(
      "{email:oncall@example.com,Slack:#database-alerts,pagerduty:db_team,webhook:a,webhook:a}");
  EXPECT_EQ(targets.value(),
            (std::vector<std::string>{"email:oncall@example.com", "slack:#database-alerts",
                                      "pagerduty:db_team", "webhook:a"}));
  EXPECT_TRUE(ParseTargets("{}").value().empty());
}

TEST(Target, NothingElseIs) {
  for (const char* array : {"{email}", "{email:nobody}", "{sms:1}", "{NULL}", "{{webhook:a}}",
                            "{\"email:a@b\r\nBcc: c@d\"}", "{email:a@b>}", "{slack:#}",
                            "{webhook:http://a/b}", "[0:0]={webhook:a}"}) {
    EXPECT_EQ(ParseTargets(array).status().sqlstate(), "22023") << array;
  }
  std::string many = "{webhook:a";
  for (std::size_t i = 0; i < kMaxTargets; ++i) {
    many += ",webhook:" + std::to_string(i);
  }
  EXPECT_EQ(ParseTargets(many + "}").status().sqlstate(), "54000");
}

TEST(Channel, OptionsThatWouldNotWorkAreRefusedWithoutQuotingSecrets) {
  const std::string from = "a@example.com";
  for (const auto& [channel, starttls] : std::vector<std::pair<Channel, std::optional<bool>>>{
           {{"webhook", "http://h/hush"}, {}},
           {{"webhook:a", "file:///hush"}, {}},
           {{"webhook:a", "smtp://h/hush"}, {}},
           {{"webhook:a", "hush"}, {}},
           {{"webhook:a", "http:///hush"}, {}},
           {{"webhook:a", "http://h:65536/hush"}, {}},
           {{"webhook:a", "http://u:hush@h/"}, {}},
           {{"webhook:a", "http://h/hush\r\nX: y"}, {}},
           {{"webhook:a", "http://h/", "hush\r\nX: y"}, {}},
           {{"webhook:a", "http://h/", "", "user"}, {}},
           {{"webhook:a", "http://h/", std::string(1000, 'x')}, {}},
           {{"webhook:a", "http://h/"}, true},
           {{"webhook:a", "http://h/", "", "", "", false, "ca.crt"}, {}},
           {{"webhook:a", "http://h/", "", "", "", false, "", "socks5://h"}, {}},
           {{"pagerduty:a", "http://h/"}, {}},
           {{"email", "http://h", "", "", from}, {}},
           {{"email", "smtp://h"}, {}},
           {{"email", "smtp://h", "hush", "", from}, {}},
           {{"email", "smtp://h", "hush", "user", from}, false},
           {{"email", "smtps://h", "", "", from}, true}}) {
    const Status status = CheckChannel(channel, starttls).status();
    EXPECT_FALSE(status.ok()) << channel.name << " " << channel.url;
    EXPECT_EQ((status.ToString() + status.hint()).find("hush"), std::string::npos);
  }
}

TEST(Channel, MailRequiresStartTlsByDefault) {
  const Channel channel =
      CheckChannel({"EMAIL", "smtp://[::1]:587/me", "hush", "user", "a@b"}, {}).value();
  EXPECT_TRUE(channel.starttls);
  EXPECT_EQ(channel.Endpoint(), "smtp://[::1]:587");
  EXPECT_EQ(DecodeChannel("email", Encode(channel)), channel);
}

TEST(AlertRecords, TheLargestFitTheirBounds) {
  const std::vector<std::string> targets(kMaxTargets,
                                         std::string(kMaxTargetListBytes / kMaxTargets, 't'));
  Rule rule{"r", Condition(), targets};
  rule.message.assign(kMaxMessageBytes, 'm');
  EXPECT_LE(Encode(rule).size() + Condition::kMaxTextBytes, failover::kMaxTextLength);

  Alert alert;
  alert.rule.assign(kMaxNameBytes, 'r');
  alert.subject = alert.observer = std::string(kMaxSubjectBytes, 's');
  alert.value.assign(kMaxValueBytes, 'v');
  alert.error.assign(kMaxErrorBytes, 'e');
  for (const std::string& target : targets) {
    alert.deliveries.push_back({target});
  }
  EXPECT_LE(Encode(alert).size(), failover::kMaxTextLength);
  EXPECT_EQ(DecodeAlert(Encode(alert)), alert);

  Beacon beacon;
  beacon.held.assign(100, {alert.Key()});
  EXPECT_LE(Encode(beacon).size(), Beacon::kMaxBytes);
  EXPECT_TRUE(DecodeBeacon(Encode(beacon)));
}

TEST(AlertRecords, ADamagedFileIsRefused) {
  const Alerts alerts = {{0, Alert()}};
  std::string file = Encode(alerts);
  EXPECT_EQ(DecodeAlerts(file), alerts);
  EXPECT_FALSE(DecodeAlerts(""));
  file[20] ^= 1;
  EXPECT_FALSE(DecodeAlerts(file));
}

}  // namespace
}  // namespace pgquorum::alerts
