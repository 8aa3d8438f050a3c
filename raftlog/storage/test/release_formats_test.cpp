// Raft's messages, entries and files, as release 0.1.0 wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/storage/memory_file.h"
#include "base/test/release_golden.h"
#include "raftlog/codec.h"
#include "raftlog/sessions.h"
#include "raftlog/storage/snapshot_store.h"
#include "raftlog/storage/state_directory.h"

namespace pgquorum::raft::release {
namespace {

constexpr uint64_t kClusterId = 11;

Configuration JointConfiguration() {
  Configuration configuration;
  configuration.voters = {NodeId(1), NodeId(2), NodeId(3)};
  configuration.outgoing = {NodeId(1), NodeId(2), NodeId(4)};
  configuration.learners = {NodeId(5)};
  configuration.learners_next = {NodeId(4)};
  configuration.witnesses = {NodeId(3)};
  configuration.auto_leave = true;
  return configuration;
}

TEST(ReleaseFormats, RaftMessageWithEveryField) {
  Message message;
  message.kind = MessageKind::kAppend;
  message.from = NodeId(1);
  message.to = NodeId(2);
  message.term = Term(9);
  message.log_index = Index(20);
  message.log_term = Term(7);
  message.commit = Index(19);
  message.hint_index = Index(18);
  message.hint_term = Term(6);
  message.context = 12;
  message.priority = 13;
  message.reject = true;
  message.entries = {{Term(8), Index(21), EntryType::kCommand, std::string("command")}};
  message.chunk = "chunk";
  message.offset = 14;
  message.snapshot = {Index(15), Term(5), JointConfiguration(), 100, 16};
  message.error = "RX002";
  ExpectReleaseFormat("raft_message.bin", message, EncodeMessage(message), DecodeMessage);
}

TEST(ReleaseFormats, RaftConfigurationEntry) {
  const ConfigEntry entry{JointConfiguration(), "context"};
  ExpectReleaseFormat("raft_configuration.bin", entry, EncodeConfigEntry(entry), DecodeConfigEntry);
}

TEST(ReleaseFormats, RaftSessions) {
  SessionTable table;
  const auto apply = [&table](uint64_t index, const SessionCommand& command) {
    return table.Apply({Term(1), Index(index), EntryType::kSession, EncodeSessionCommand(command)},
                       [](std::string_view) { return "answer"; });
  };
  const SessionCommand command{apply(5, {}).session, 2, 1, "command"};
  ExpectReleaseFormat("raft_session_command.bin", command, EncodeSessionCommand(command),
                      DecodeSessionCommand);
  ASSERT_TRUE(apply(6, command).executed);
  ASSERT_TRUE(table.Decode(ExpectReleaseBytes("raft_sessions.bin", table.Encode())).ok());
  const SessionOutcome repeated = apply(7, command);
  EXPECT_FALSE(repeated.executed);
  EXPECT_EQ(repeated.answer, "answer");
}

TEST(ReleaseFormats, RaftSnapshotFile) {
  MemoryFileSystem fs;
  ASSERT_TRUE(fs.MakeDirectory("raft").ok());
  SnapshotMeta meta{Index(15), Term(5), JointConfiguration()};
  SnapshotStore::Describe("state", meta);
  ASSERT_TRUE(SnapshotStore::Open(fs, "raft", kClusterId).value()->Save(meta, "state").ok());
  const std::string name = SnapshotStore::Name(meta.index, meta.term);
  ExpectReleaseBytes("raft_" + name, fs.Content("raft/" + name));
  const auto store = SnapshotStore::Open(fs, "raft", kClusterId).value();
  EXPECT_EQ(store->Verify(meta.index, meta.term).value(), meta);
  EXPECT_EQ(store->Load(meta).value(), "state");
}

TEST(ReleaseFormats, RaftDirectoryIdentity) {
  MemoryFileSystem fs;
  ASSERT_TRUE(fs.MakeDirectory("state").ok());
  const auto open = [&fs] {
    return StateDirectory::Open(fs, "state/raft", {kClusterId, NodeId(2)}, false);
  };
  ASSERT_TRUE(open().ok());
  ExpectReleaseBytes("raft_identity.bin", fs.Content("state/raft/identity"));
  EXPECT_TRUE(open().ok());
}

}  // namespace
}  // namespace pgquorum::raft::release
