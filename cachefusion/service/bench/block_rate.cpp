// fusion_block_rate [ROUNDS]: how many pages a second one block service gets from another.
//
// Two instances with real caches and services, as threads, over loopback TCP without TLS. One has
// all pages. The scans of the other have a small cache, so each of their pages is a transfer.
#include <linux/futex.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <climits>
#include <cstdio>
#include <thread>

#include "base/check.h"
#include "base/little_endian.h"
#include "base/storage/memory_file.h"
#include "cachefusion/service/service.h"
#include "cachefusion/service/service_client.h"
#include "cachefusion/storage/recovery.h"
#include "cachefusion/storage/test/thread_latches.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kFirstSegment = 0x500004001;
constexpr uint32_t kScans = 4;  // a segment each
constexpr uint32_t kBlocks = 2048;
constexpr uint32_t kPasses = 12;  // in a round
constexpr uint64_t kStorageId = 1;
constexpr int kGoal = 100'000;

std::array<int, 2> Connection() {
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof(address);
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  const int client = socket(AF_INET, SOCK_STREAM, 0);
  PGQUORUM_CHECK(bind(listener, generic, size) == 0 && listen(listener, 1) == 0 &&
                 getsockname(listener, generic, &size) == 0 && connect(client, generic, size) == 0);
  const std::array<int, 2> ends = {client, accept(listener, nullptr, nullptr)};
  for (const int on = 1; const int end : ends) {
    setsockopt(end, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
  }
  return ends;
}

// Waits and wakes as the server does.
class Node final : public Waits, public Network {
 public:
  struct Process {
    Process(Node& node, std::size_t slot)
        : client({node.shared_, node.slots_}, slot, node),
          storage(node.files_.fs, node.files_.directory, node.self_.instance, node.sizes_,
                  node.memory_.get(), node.memory_.latches) {
      storage.Connect(client);
    }
    ServiceClient client;
    Storage storage;
  };

  Node(StorageFiles files, const Roster& roster, std::size_t index, int socket, uint32_t frames)
      : files_(std::move(files)),
        self_(roster.entries[index]),
        peer_(roster.entries[1 - index].instance),
        socket_(socket),
        sizes_{frames},
        memory_(sizes_) {
    Process first(*this, 0);
    PGQUORUM_CHECK(BeginLife(first.storage, files_, kStorageId, self_).ok());
    service_ = std::jthread([this, roster] { Serve(roster); });
  }

  uint64_t received() const {
    return shared_.counters.grants[static_cast<std::size_t>(GrantKind::kShared)].count.load();
  }

  void WakeService() override {
    awake_ = true;
    if (sleeps_.exchange(false)) {
      eventfd_write(wake_, 1);
    }
  }
  void Sleep(std::atomic<uint32_t>& word, uint32_t seen) override {
    syscall(SYS_futex, &word, FUTEX_WAIT, seen, nullptr, nullptr, 0);
  }
  void WakeAll(std::atomic<uint32_t>& word) override {
    syscall(SYS_futex, &word, FUTEX_WAKE, INT_MAX, nullptr, nullptr, 0);
  }
  uint64_t NowUs() override {
    return static_cast<uint64_t>(std::chrono::steady_clock::now().time_since_epoch() /
                                 std::chrono::microseconds(1));
  }
  Status MayGoOn(uint64_t /*waited_us*/) override { return Status::Ok(); }

  std::size_t Send(InstanceId /*to*/, std::string_view datagram) override {
    std::array<char, sizeof(uint32_t)> size = {};
    StoreLittleEndian(size.data(), static_cast<uint32_t>(datagram.size()));
    output_.append(size.data(), size.size()).append(datagram);
    return datagram.size();
  }
  void Flush() override {
    const ssize_t sent =
        output_.empty() ? 0 : send(socket_, output_.data(), output_.size(), MSG_DONTWAIT);
    output_.erase(0, static_cast<std::size_t>(std::max<ssize_t>(sent, 0)));
  }

 private:
  void Receive(Service& service) {
    const ssize_t got = recv(socket_, &input_[filled_], input_.size() - filled_, MSG_DONTWAIT);
    std::string_view rest(input_.data(),
                          filled_ + static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
    while (rest.size() >= sizeof(uint32_t) &&
           rest.size() - sizeof(uint32_t) >= LoadLittleEndian<uint32_t>(rest.data())) {
      const std::size_t size = LoadLittleEndian<uint32_t>(rest.data());
      service.Receive(peer_, rest.substr(sizeof(uint32_t), size));
      rest.remove_prefix(sizeof(uint32_t) + size);
    }
    std::ranges::copy(rest, input_.begin());
    filled_ = rest.size();
  }

  [[noreturn]] void Serve(const Roster& roster) {
    Process process(*this, 0);
    Service service(self_, {}, process.storage, files_, {shared_, slots_}, *this, *this);
    service.SetRoster(roster);
    for (uint64_t next_tick = 0;;) {
      awake_ = false;
      if (NowUs() >= next_tick) {
        next_tick = NowUs() + kTickMs * 1000;
        service.Tick();
      }
      service.Turn({});
      PGQUORUM_CHECK(service.failure().ok());
      sleeps_ = true;
      std::array<pollfd, 2> polled = {
          {{socket_, static_cast<short>(POLLIN | (output_.empty() ? 0 : POLLOUT)), 0},
           {wake_, POLLIN, 0}}};
      poll(polled.data(), polled.size(), awake_ || service.busy() ? 0 : kTickMs);
      sleeps_ = false;
      if (eventfd_t count = 0; polled[1].revents != 0) {
        eventfd_read(wake_, &count);
      }
      if (polled[0].revents != 0) {
        Receive(service);
      }
    }
  }

  StorageFiles files_;
  RosterEntry self_;
  InstanceId peer_;
  int socket_;
  int wake_ = eventfd(0, 0);
  StorageSizes sizes_;
  Memory memory_;
  ServiceShared shared_ = {};
  std::vector<ServiceSlot> slots_ = std::vector<ServiceSlot>(kScans + 1);
  std::atomic<bool> awake_ = false;
  std::atomic<bool> sleeps_ = false;
  std::string input_ = std::string(std::size_t{1} << 20, '\0');
  std::size_t filled_ = 0;
  std::string output_;
  std::jthread service_;
};

void Fill(Node& holder) {
  Node::Process process(holder, 1);
  for (uint32_t i = 0; i < kScans * kBlocks; ++i) {
    PageGuard guard = process.storage.pages()
                          .Fetch({kFirstSegment + i / kBlocks, i % kBlocks}, LatchMode::kExclusive)
                          .value();
    Mutation mutation(process.storage.pages(), 0);
    mutation.Change(guard).Format(PageKind::kTable);
    PGQUORUM_CHECK(mutation.Commit().ok());
  }
}

void Scan(Node& reader, uint32_t number) {
  Node::Process process(reader, number + 1);
  Cache& pages = process.storage.pages();
  ScanFrames frames = {};
  for (uint32_t pass = 0; pass < kPasses; ++pass) {
    ForwardScan forward = {kBlocks, 0, 0};
    for (PageId page = {kFirstSegment + number, 0}; page.block < kBlocks; ++page.block) {
      pages.ReadAhead(page, forward, &frames);
      PGQUORUM_CHECK(pages.Fetch(page, LatchMode::kShared, &frames).value().formatted());
    }
  }
}

double Round(Node& reader) {
  const uint64_t before = reader.received();
  const uint64_t began = reader.NowUs();
  {
    std::vector<std::jthread> scans;
    scans.reserve(kScans);
    for (uint32_t number = 0; number < kScans; ++number) {
      scans.emplace_back(Scan, std::ref(reader), number);
    }
  }
  return static_cast<double>(reader.received() - before) * 1e6 /
         static_cast<double>(reader.NowUs() - began);
}

[[noreturn]] void Run(std::size_t rounds) {
  MemoryFileSystem fs;
  const StorageFiles files = {fs, "storage"};
  Roster roster;
  PGQUORUM_CHECK(fs.MakeDirectory(files.directory).ok() &&
                 CreateStorage(fs, files.directory, {kStorageId}, InstanceId(1)).ok() &&
                 roster.Join({}).ok() && roster.Join({}).ok());
  const std::array<int, 2> ends = Connection();
  Node holder(files, roster, 0, ends[0], 2 * kScans * kBlocks);
  Node reader(files, roster, 1, ends[1], kBlocks / 2);
  Fill(holder);
  std::vector<double> rates(rounds);
  std::ranges::generate(rates, [&] { return Round(reader); });
  std::ranges::sort(rates);
  std::printf("block service without TLS: %.0f pages a second (%.0f to %.0f; goal: %d)\n",
              rates[rounds / 2], rates.front(), rates.back(), kGoal);
  std::fflush(stdout);
  _exit(0);  // the services never end
}

}  // namespace
}  // namespace pgquorum::fusion

int main(int count, char** words) {
  pgquorum::fusion::Run(count > 1 ? std::max(std::strtoul(words[1], nullptr, 10), 1UL) : 3);
}
