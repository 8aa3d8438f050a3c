#include "cachefusion/service/sim/workloads.h"

#include <algorithm>
#include <cstring>

#include "cachefusion/service/catalog_protocol.h"
#include "cachefusion/storage/frame_access.h"
#include "cachefusion/tx/cluster_commit.h"

namespace pgquorum::fusion::instances_sim {
namespace {

// One in each half, so that a torn page shows.
constexpr std::array<std::size_t, 2> kCounterAt = {1000, 7000};
constexpr uint64_t kThinkUs = 500;

// As a row does, this makes the word durable before others learn it, so no later life has it again.
Result<TxWord> BeginDurably(Process& process) {
  const TxWord word = process.transactions.Begin();
  RedoAddress end;
  {
    Result<PageGuard> guard = process.storage.pages().Fetch({0x500004100, word.instance().value()},
                                                            LatchMode::kExclusive);
    if (!guard.ok()) {
      return guard.status();
    }
    Mutation mutation(process.storage.pages(), word.bits());
    mutation.Change(guard.value()).Format(PageKind::kTable);
    const Result<RedoAddress> committed = mutation.Commit();
    if (!committed.ok()) {
      return committed.status();
    }
    end = committed.value();
  }
  const Status flushed = process.storage.FlushRedo(end);
  return flushed.ok() ? Result<TxWord>(word) : flushed;
}

// The commit's number, or 0 if the snapshot does not see it.
Result<Scn> Seen(Process& process, TxWord word, Scn snapshot) {
  const Result<Outcome> outcome = process.transactions.LookupFor(word, snapshot);
  if (!outcome.ok()) {
    return outcome.status();
  }
  const auto [state, scn] = outcome.value();
  return state == TxState::kCommitted && scn <= snapshot ? scn : Scn();
}

}  // namespace

Status Counters::Locked(const std::function<Status()>& use) {
  ++users_;
  Status status = removing_ ? Status::Ok() : use();
  --users_;
  return status;
}

uint64_t Counters::Checked(const PageGuard& guard, uint64_t acknowledged) {
  std::array<uint64_t, 2> halves = {};
  for (std::size_t i = 0; i < halves.size(); ++i) {
    std::memcpy(&halves[i], guard.page() + kCounterAt[i], sizeof(uint64_t));
  }
  const uint64_t value = halves[0] == 0 ? generation_ << kGenerationShift : halves[0];
  cluster_.Require(halves[0] == halves[1], "a page is torn");
  cluster_.Require(value >> kGenerationShift == generation_, "a removed page has come back");
  cluster_.Require(value >= acknowledged, "a page is stale");
  return value;
}

Status Counters::Read(Process& process, uint32_t block) {
  const uint64_t acknowledged = acknowledged_[block];
  if (ForwardScan forward = {static_cast<uint32_t>(acknowledged_.size()), 0, 0}; block % 8 == 0) {
    forward.mode = cluster_.Below(2) == 0 ? BlockMode::kShared : BlockMode::kExclusive;
    process.storage.pages().ReadAhead({segment_, block}, forward, nullptr);
  }
  const Result<PageGuard> guard =
      process.storage.pages().Fetch({segment_, block}, LatchMode::kShared);
  if (guard.ok()) {
    Checked(guard.value(), acknowledged);
  }
  return guard.status();
}

Status Counters::Increment(Process& process, uint32_t block) {
  const uint64_t acknowledged = acknowledged_[block];
  Result<PageGuard> guard = process.storage.pages().Fetch({segment_, block}, LatchMode::kExclusive);
  if (!guard.ok()) {
    return guard.status();
  }
  const uint64_t value = Checked(guard.value(), acknowledged) + 1;
  Mutation mutation(process.storage.pages(), 0);
  PageChange& change = mutation.Change(guard.value());
  if (!guard.value().formatted()) {
    change.Format(PageKind::kTable);
  }
  for (const std::size_t at : kCounterAt) {
    change.Put(at, value);
  }
  const Result<RedoAddress> end = mutation.Commit();
  guard.value().Release();
  // Others stay in the redo buffer, until their page leaves.
  if (!end.ok() || cluster_.Below(2) == 0) {
    return end.status();
  }
  Status flushed = process.storage.FlushRedo(end.value());
  if (flushed.ok()) {
    const std::lock_guard lock(cluster_.mutex);
    cluster_.Require(values_.emplace(block, value).second, "an update is lost");
    RaiseTo(acknowledged_[block], value);
  }
  return flushed;
}

Status Counters::Step(Process& process) {
  const uint64_t among = cluster_.Below(2) == 0 ? kHotPages : acknowledged_.size();
  const auto block = static_cast<uint32_t>(cluster_.Below(among) % acknowledged_.size());
  return Locked(
      [&] { return cluster_.Below(4) == 0 ? Read(process, block) : Increment(process, block); });
}

Status Counters::ReadAll(Process& process) {
  Status status = Status::Ok();
  for (uint32_t block = 0; block < acknowledged_.size() && status.ok(); ++block) {
    status = Locked([&] { return Read(process, block); });
  }
  return status;
}

Status Counters::Evict(Process& process) {
  constexpr uint64_t kUnusedSegment = 0x500004200;
  FrameAccess frames(process.storage);
  for (uint32_t block = 0; block < 3 * frames.frame_count(); ++block) {
    const Result<uint32_t> frame = frames.Pin({kUnusedSegment, block});
    if (!frame.ok()) {
      return frame.status();
    }
    frames.Unpin(frame.value());
  }
  if (frames.retained().Held({segment_, 0}, BlockMode::kShared).any()) {
    cluster_.Hit(Point::kGrantRetained);
  }
  return Status::Ok();
}

Status Counters::Remove(Process& process) {
  const uint64_t life = process.life.incarnation().value();
  if (remover_.exchange(life) == life) {
    return Status::Ok();
  }
  removing_ = true;
  while (users_ != 0 && !process.life.killed()) {
    cluster_.scheduler.Pause(kThinkUs);
  }
  Status removed = process.life.killed() ? Killed() : process.storage.RemoveSegment(segment_);
  if (removed.ok()) {
    ++generation_;
    removing_ = false;
    remover_ = 0;
    cluster_.Hit(Point::kSegmentRemoved);
  }
  return removed;
}

Status Commits::Commit(Process& process) {
  const Result<TxWord> word = BeginDurably(process);
  if (!word.ok()) {
    return word.status();
  }
  std::unique_lock lock(cluster_.mutex);
  Transaction& transaction = begun_.emplace_back();
  transaction.word = word.value();
  lock.unlock();
  cluster_.scheduler.Pause(cluster_.Below(kThinkUs));
  Status committed = ClusterCommit(process.transactions).Commit(word.value(), {}, true);
  if (committed.ok()) {
    process.transactions.Finished();
    transaction.known = true;
  }
  return committed;
}

Status Commits::Read(Process& process) {
  std::unique_lock lock(cluster_.mutex);
  if (begun_.empty()) {
    return Status::Ok();
  }
  const uint64_t among = std::min<uint64_t>(begun_.size(), cluster_.Below(2) == 0 ? 2 : 16);
  Transaction& transaction = begun_[begun_.size() - 1 - cluster_.Below(among)];
  lock.unlock();
  const bool known = transaction.known;
  const Scn snapshot = process.transactions.TakeSnapshot();
  const Result<Scn> first = Seen(process, transaction.word, snapshot);
  if (!first.ok()) {
    return first.status();
  }
  cluster_.Require(first.value() || !known, "a snapshot misses an earlier commit");
  if (const uint64_t scn = first.value().value(); scn != 0) {
    const uint64_t before = transaction.scn.exchange(scn);
    cluster_.Require(before == 0 || before == scn, "a commit has got another number");
    transaction.known = true;
    cluster_.Hit(Point::kCommitSeen);
  }
  cluster_.scheduler.Pause(cluster_.Below(kThinkUs));
  const Result<Scn> second = Seen(process, transaction.word, snapshot);
  cluster_.Require(!second.ok() || second.value() == first.value(), "a snapshot has changed");
  process.transactions.EndSnapshots();
  return second.status();
}

Status CatalogChanges::Change(Process& process) {
  CatalogProtocol catalog(process.client);
  catalog.BeginChange();
  const Result<TxWord> word = BeginDurably(process);
  const uint64_t id = ++last_id_;
  Status status = word.ok() ? process.transactions.Prepare(word.value(), {}, id) : word.status();
  if (status.ok()) {
    const uint64_t ticket = catalog.Announce();
    status = process.client.AwaitProgress([&] { return catalog.IsHeard(ticket); });
  }
  if (!status.ok()) {
    return status;
  }
  std::unique_lock lock(cluster_.mutex);
  const uint64_t lsn = ++cluster_.wal_end;
  cluster_.wal[lsn] = {id, word.value()};
  lock.unlock();
  cluster_.scheduler.Pause(cluster_.Below(4 * kThinkUs));
  status = ClusterCommit(process.transactions).Commit(word.value(), {}, true);
  if (status.ok()) {
    process.transactions.Finished();
    catalog.Decide(lsn);
    status = process.client.AwaitProgress([&] { return catalog.IsReplayed(lsn); });
  }
  if (status.ok()) {
    RaiseTo(acknowledged_lsn_, lsn);
    catalog.EndChange();
  }
  return status;
}

Status CatalogChanges::Read(Process& process) {
  const uint64_t acknowledged = acknowledged_lsn_;
  const uint64_t replayed = process.life.replayed();
  cluster_.Require(replayed >= acknowledged, "an instance works with old catalogs");
  std::unique_lock lock(cluster_.mutex);
  const auto next = cluster_.wal.upper_bound(replayed);
  // On the primary, locks keep readers from a running change.
  if (next == cluster_.wal.begin() || process.life.primary()) {
    return Status::Ok();
  }
  const TxWord rows = std::prev(next)->second.rows;
  lock.unlock();
  const Status decided = CatalogProtocol(process.client).AwaitOutcomes();
  const Result<Scn> seen =
      decided.ok() ? Seen(process, rows, process.transactions.TakeSnapshot()) : decided;
  process.transactions.EndSnapshots();
  cluster_.Require(!seen.ok() || seen.value(), "a catalog change shows without its rows");
  cluster_.Hit(Point::kCatalogChangeSeen);
  return seen.status();
}

Status Locks::Step(Process& process) {
  constexpr ResourceId kResource = {7, 7};
  constexpr int kExclusiveWeight = 1000;
  const bool exclusive = cluster_.Below(2) == 0;
  uint64_t patience = cluster_.Below(8);
  const Result<LockResult> result =
      process.client.Lock(kResource, exclusive ? LockMode::kEx : LockMode::kPr,
                          cluster_.Below(4) != 0, [&] { return patience-- == 0; });
  std::string value;
  if (result.ok() && result.value() == LockResult::kGranted) {
    const int weight = exclusive ? kExclusiveWeight : 1;
    cluster_.Require(holders_.fetch_add(weight) < (exclusive ? 1 : kExclusiveWeight),
                     "a lock has holders that exclude each other");
    if (const std::string_view read = process.client.GrantedValue(); !read.empty()) {
      cluster_.Require(read == std::string(LockValue::kSize, written_), "a value block is stale");
      cluster_.Hit(Point::kLockValueRead);
    }
    value = exclusive ? std::string(LockValue::kSize, ++written_) : "";
    cluster_.scheduler.Pause(cluster_.Below(kThinkUs));
    holders_ -= weight;
    cluster_.Hit(Point::kLockGranted);
  }
  const Status unlocked = process.client.Unlock(kResource, LockMode::kNl, value);
  return result.ok() ? unlocked : result.status();
}

}  // namespace pgquorum::fusion::instances_sim
