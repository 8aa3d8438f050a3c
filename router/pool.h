// The backends of one identity on one node, for one purpose.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <vector>

#include "router/backend.h"
#include "router/balancer.h"

namespace pgquorum::router {

struct Wish {
  std::shared_ptr<Identity> identity;
  // Those that redirect become kReadWrite where no other node qualifies.
  Purpose purpose = Purpose::kReadWrite;
  ReadRequest read = {};
  bool primary_only = false;
  uint64_t node = 0;    // of the read port: this one, if it admits clients
  uint32_t client = 0;  // its last backend is preferred
  int64_t since_ms = 0;
};

class Borrower {
 public:
  virtual ~Borrower() = default;
  virtual void OnGranted(Backend& backend) = 0;
  // Its request needs a backend only for a moment, and opens no transaction.
  virtual bool OnlyPrepares() const = 0;
  // SQLSTATE 53300 after the queue's timeout, or why the server refuses the login.
  virtual void OnRefused(const Status& why) = 0;
};

struct Waiter {
  Borrower* borrower = nullptr;
  Wish wish;
};

// Of all pools on a node.
struct NodeUse {
  OfferedLoad offered;
  uint64_t backends = 0;
  uint64_t lent = 0;
  uint64_t write_transactions = 0;
  uint64_t read_transactions = 0;
  uint64_t vacate = 0;  // NodeStatus::vacate, as last obeyed
};

class Pool final : public BackendOwner {
 public:
  Pool(Platform& platform, std::shared_ptr<Identity> identity, uint64_t node, Purpose purpose,
       NodeUse& use)
      : platform_(platform),
        identity_(std::move(identity)),
        node_(node),
        purpose_(purpose),
        use_(use) {}

  void Open(const DataNode& node, uint64_t boot_id, uint64_t router_node);
  // Null if none is idle.
  Backend* Lend(uint32_t client);
  void Release(Backend& backend);
  void Close(Backend& backend);
  // It counts until its process has ended.
  void Abandon(Backend& backend);
  // Closes it, and leaves its place to another router for a moment.
  void Yield(Backend& backend);
  void SetPinned(Backend& backend, bool pinned);

  // Closes the backend that has been idle longest, if that began before `before_ms`.
  bool CloseIdle(int64_t before_ms = INT64_MAX);
  void CloseIdleOf(uint32_t client);
  // Closes all that no client holds.
  void CloseUnused();
  void CutLent(const Status& why);
  // Their processes are gone, though the network may never say so.
  void CutOtherBoots(uint64_t boot_id);
  // Gives up logins that take too long, and frees closed backends.
  void Tick();

  const Identity& identity() const { return *identity_; }
  uint64_t node() const { return node_; }
  Purpose purpose() const { return purpose_; }
  std::size_t size() const { return entries_.size(); }
  std::size_t idle() const { return idle_.size(); }
  std::size_t connecting() const { return CountOf(Use::kConnecting); }
  std::size_t pinned() const { return pinned_; }
  // No backend has come free for a while.
  bool stalled() const;
  // Why the last login failed; success after one that did not.
  const Status& login_error() const { return login_error_; }
  // No login is tried for a moment after one has failed.
  bool backs_off() const { return platform_.NowMs() < retry_ms_; }

  std::list<Waiter>& waiters() { return waiters_; }
  const std::list<Waiter>& waiters() const { return waiters_; }

 private:
  enum class Use : uint8_t {
    kConnecting,
    kIdle,        // listed in idle_
    kLent,        // for a transaction; counted in NodeUse::lent
    kPinned,      // lent for as long as it holds the state of a session
    kCancelling,  // released, but a cancel request for it is under way
    kAbandoned,   // still at work for a client that has left
    kClosed,
  };
  struct Entry {
    std::shared_ptr<Backend> backend;
    Use use = Use::kConnecting;
    int64_t since_ms = 0;
    uint64_t boot_id = 0;  // of its server
  };

  void OnAvailable(Backend& backend) override;
  void OnLost(Backend& backend, const Status& why) override;
  Entry& EntryOf(const Backend& backend);
  static bool MayBecome(Use from, Use to);
  void SetUse(Entry& entry, Use use);
  std::size_t CountOf(Use use) const;
  std::vector<Backend*> InUse(std::initializer_list<Use> uses, int64_t before_ms = INT64_MAX) const;

  Platform& platform_;
  std::shared_ptr<Identity> identity_;
  uint64_t node_;
  Purpose purpose_;
  NodeUse& use_;
  std::vector<Entry> entries_;
  std::vector<Backend*> idle_;                    // the longest idle first
  std::vector<std::shared_ptr<Backend>> closed_;  // their calls may still be on the stack
  std::list<Waiter> waiters_;
  Status login_error_;
  std::size_t pinned_ = 0;
  int64_t retry_ms_ = 0;
  int64_t freed_ms_ = 0;
};

}  // namespace pgquorum::router

#include "base/pure.h"
