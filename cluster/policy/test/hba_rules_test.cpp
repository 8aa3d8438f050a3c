#include "cluster/policy/hba_rules.h"

#include <gtest/gtest.h>

#include <sstream>

#include "base/managed_block.h"
#include "cluster/identity/member_rules.h"

namespace pgquorum::hba {
namespace {

// Enough of PostgreSQL's lexer: no spaces within quotes.
std::vector<Rule> Lex(const std::string& text) {
  std::vector<Rule> rules;
  std::istringstream lines(text);
  std::size_t number = 0;
  for (std::string line; std::getline(lines, line);) {
    Rule rule{{}, ++number, ""};
    std::istringstream fields(line.substr(0, line.find('#')));
    for (std::string field; fields >> field;) {
      std::istringstream tokens(field);
      rule.fields.emplace_back();
      for (std::string token; std::getline(tokens, token, ',');) {
        const bool quoted = token.starts_with('"');
        std::erase(token, '"');
        rule.fields.back().push_back({token, quoted});
      }
    }
    if (!rule.fields.empty()) {
      rules.push_back(rule);
    }
  }
  return rules;
}

std::vector<std::string> Managed() {
  return identity::MemberHbaLines("router");
}

Status MembersBy(const std::string& given, const std::string& ident) {
  const ManagedFile file = WithManagedLines(given, Managed()).value();
  return CheckMembersAdmitted(file, Lex(file.text), Managed(), Lex(ident));
}

Status SessionBy(const std::string& given, const Session& session) {
  const ManagedFile file = WithManagedLines(given, Managed()).value();
  return CheckSessionAdmitted(file, Lex(file.text), Lex("staff ann app\n"), session);
}

TEST(HbaRules, OnlyQuotesThatMatterAreSpelled) {
  EXPECT_EQ(Spell(Lex("host   \"shop\",\"all\" \"+a\",+b  all md5 # why")[0]),
            "host shop,\"all\" \"+a\",+b all md5");
}

TEST(HbaRules, SecretsAreLeftOut) {
  const Rule rule = Lex("host all all all ldap ldapbindpasswd=a,b c ldapport=1 radiussecrets=d")[0];
  EXPECT_EQ(SpellWithoutSecrets(rule),
            "host all all all ldap ldapbindpasswd=******** ldapport=1 radiussecrets=********");
  EXPECT_NE(Spell(rule).find("ldapbindpasswd=a,b c"), std::string::npos);
}

TEST(HbaRules, TheBlockComesFirstAndLinesKeepTheirNumbers) {
  const std::string block = WithManagedLines("", Managed()).value().text;
  const ManagedFile file = WithManagedLines("one\n" + block + "ten", Managed()).value();
  EXPECT_EQ(file.text, block + "one\nten\n");
  EXPECT_EQ(file.Place(2, ""), "a line of pgquorum");
  EXPECT_EQ(file.Place(9, ""), "line 1");
  EXPECT_EQ(file.Place(10, ""), "line 10");
  EXPECT_EQ(file.Place(2, "/etc/more.conf"), "line 2 of /etc/more.conf");
}

TEST(HbaRules, NoLineIsDroppedSilently) {
  const Status refused =
      WithManagedLines(std::string(kBlockBegin) + "\nlocal all all peer\n", Managed()).status();
  EXPECT_EQ(refused.sqlstate(), "22023");
  EXPECT_TRUE(refused.message().starts_with("line 2 "));
}

TEST(HbaRules, MembersMustGetIn) {
  const std::string ident = identity::MemberIdentLines("router")[0];
  EXPECT_TRUE(MembersBy("host all,replication all all reject", ident).ok());
  EXPECT_EQ(MembersBy("", "other /. pgquorum_replicator").sqlstate(), "55000");
  EXPECT_EQ(MembersBy(Managed()[0], ident).sqlstate(), "55000") << "as include pg_hba.conf reads";
  const Status named = MembersBy("#\nhost all a,pgquorum_replicator all reject", ident);
  EXPECT_TRUE(named.message().starts_with("line 2 is for role")) << named.message();
}

TEST(HbaRules, AMethodThatCannotSucceedAdmitsNobody) {
  const auto admits = [](const char* rules, bool has_password) {
    const ManagedFile file = WithManagedLines(rules, {}).value();
    EXPECT_TRUE(file.text.ends_with('\n'));
    return CheckSessionAdmitted(file, Lex(file.text), Lex("staff ann app\n"),
                                {"app", "shop", "", false, has_password})
        .ok();
  };
  EXPECT_TRUE(admits("local all all scram-sha-256", true));
  EXPECT_FALSE(admits("local all all scram-sha-256\nlocal all all trust", false));
  EXPECT_TRUE(admits("local all all peer map=staff", false));
  EXPECT_FALSE(admits("local all all peer map=other", false));
}

TEST(HbaRules, TheSessionIsRefusedOnlyIfThatIsCertain) {
  const Session remote{"dba", "shop", "10.1.130.3", true};
  for (const char* admits :
       {"host all all all md5", "hostssl shop dba 10.1.128.0/17 cert", "host all +ops all md5",
        "host all all 10.0.0.0 255.0.0.0 md5", "host all all .example.com md5",
        "host all /^d 0.0.0.0/0 md5", "host all all 10.1.130.3/32 md5",
        "host all +ops all reject\nhost all all all md5",
        "hostnossl all all all reject\nhost all all all md5"}) {
    EXPECT_TRUE(SessionBy(admits, remote).ok()) << admits;
  }
  for (const char* refuses :
       {"", "local all all trust", "hostnossl all all all md5", "host replication all all md5",
        "host sameuser all all md5", "host \"all\" all all md5", "host all app all md5",
        "host all all 10.1.0.0/17 md5", "host all all ::/0 md5",
        "host all all 10.0.0.0 255.0.0.0 reject\nhost all all all md5"}) {
    EXPECT_EQ(SessionBy(refuses, remote).sqlstate(), "55000") << refuses;
  }
  const Session local{"dba", "shop", "", false};
  EXPECT_TRUE(SessionBy("local all all peer", local).ok());
  EXPECT_FALSE(SessionBy("host all all all trust", local).ok());
  EXPECT_TRUE(SessionBy("local all dba reject\nlocal all all peer", local)
                  .message()
                  .starts_with("line 1 rejects"));
}

}  // namespace
}  // namespace pgquorum::hba
