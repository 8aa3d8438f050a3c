#include "cluster/policy/disk_silence.h"

#include <gtest/gtest.h>

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

using failover::kMs;
using failover::Lsn;
using failover::TimeNs;

constexpr TimeNs kStart = 5'000'000 * kMs;
constexpr TimeNs kTurn = 100 * kMs;

// Turns of the main loop during which a look does not return; the time of the last one.
TimeNs Wait(DiskSilence& disk, TimeNs from, int turns, Lsn flushed) {
  for (int i = 0; i < turns; ++i) {
    from += kTurn;
    disk.Note(from, true, flushed);
  }
  return from;
}

TEST(DiskSilence, LastsUntilTheLookReturns) {
  DiskSilence disk;
  disk.Note(kStart, false, Lsn(1000));
  const TimeNs now = Wait(disk, kStart, 70, Lsn(1000));
  EXPECT_EQ(disk.lasts(), 7000 * kMs);
  disk.Note(now + kTurn, false, Lsn(1000));
  EXPECT_EQ(disk.lasts(), 0);
}

TEST(DiskSilence, WalThatReachesTheDiskIsAnAnswer) {
  DiskSilence disk;
  disk.Note(kStart, false, Lsn(1000));
  const TimeNs now = Wait(disk, kStart, 70, Lsn(1000));
  disk.Note(now + kTurn, true, Lsn(1001));  // a saturated disk: slow, and at work
  EXPECT_EQ(disk.lasts(), 0);
  Wait(disk, now + kTurn, 3, Lsn(1001));
  EXPECT_EQ(disk.lasts(), 300 * kMs);
}

TEST(DiskSilence, APauseOfTheProcessIsNotTheDisks) {
  DiskSilence disk;
  disk.Note(kStart, false, Lsn(1000));
  disk.Note(kStart + kTurn, true, Lsn(1000));
  disk.Note(kStart + 60'000 * kMs, true, Lsn(1000));
  EXPECT_LE(disk.lasts(), 1100 * kMs);
}

TEST(DiskSilence, TheFirstCallHasSeenNothing) {
  DiskSilence disk;
  disk.Note(kStart, true, Lsn());
  EXPECT_EQ(disk.lasts(), 0);
}

}  // namespace
}  // namespace pgquorum::consensus
