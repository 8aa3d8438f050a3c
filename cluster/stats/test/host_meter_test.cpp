#include "cluster/stats/host_meter.h"

#include <gtest/gtest.h>

#include <map>

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

class HostMeterTest : public ::testing::Test {
 protected:
  HostLoad NextSecond() { return meter_.Measure(now_ns_ += kSecondNs, sources_); }

  std::map<std::string, std::string> files_ = {
      {"/proc/meminfo", "MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:\t750 kB\n"}};
  HostSources sources_{[this](const std::string& path) { return files_[path]; }, {}, {}};
  HostMeter meter_;
  int64_t now_ns_ = 0;
};

TEST_F(HostMeterTest, WithoutFilesNothingIsKnown) {
  files_.clear();
  NextSecond();
  EXPECT_EQ(NextSecond(), HostLoad());
}

TEST_F(HostMeterTest, CpuCountsTheAllowedCoresAndNotTheWaitForDisks) {
  for (const auto& [cpus, permille] : {std::pair(std::set<int64_t>{}, 500), {{1}, 200}}) {
    meter_ = {};
    sources_.cpus = cpus;
    files_["/proc/stat"] = "cpu  0 0 0 2 0 0 0 0 0 0\ncpu0 0 0 0 1\ncpu1 0 0 0 1\nintr 5\n";
    EXPECT_EQ(NextSecond().cpu_permille, kUnknown);
    files_["/proc/stat"] =
        "cpu  70 0 20 52 50 0 0 10 70 0\ncpu0 60 0 20 21 0\ncpu1 10 0 0 31 50 0 0 10\nintr 5\n";
    EXPECT_EQ(NextSecond().cpu_permille, permille);
  }
}

TEST_F(HostMeterTest, LimitsOfAnAncestorInCgroupV2) {
  const std::string slice = "/sys/fs/cgroup/db.slice/";
  files_["/proc/self/cgroup"] = "0::/db.slice/pg.service\n";
  files_[slice + "pg.service/cpu.max"] = "max 100000\n";
  files_[slice + "pg.service/memory.max"] = "max\n";
  files_[slice + "cpu.max"] = "50000 100000\n";
  files_[slice + "cpu.stat"] = "usage_usec 1000\nuser_usec 7\n";
  files_[slice + "memory.max"] = "4000\n";
  files_[slice + "memory.current"] = "3900\n";
  files_[slice + "memory.stat"] = "anon 1\ninactive_file 500\nactive_file 400\n";
  NextSecond();
  files_[slice + "cpu.stat"] = "usage_usec 401000\n";
  const HostLoad load = NextSecond();
  EXPECT_EQ(load.cpu_permille, 800);
  EXPECT_EQ(load.memory_used_bytes, 3000);
  EXPECT_EQ(load.memory_limit_bytes, 4000);
}

TEST_F(HostMeterTest, AContainerThatSeesItsCgroupV1AsTheRoot) {
  files_["/proc/self/cgroup"] = "4:memory:/docker/1\n2:cpu,cpuacct:/docker/1\n0::/\n";
  files_["/sys/fs/cgroup/cpu/cpu.cfs_quota_us"] = "200000\n";
  files_["/sys/fs/cgroup/cpu/cpu.cfs_period_us"] = "100000\n";
  files_["/sys/fs/cgroup/cpuacct/cpuacct.usage"] = "0\n";
  files_["/sys/fs/cgroup/memory/memory.limit_in_bytes"] = "4000\n";
  files_["/sys/fs/cgroup/memory/memory.usage_in_bytes"] = "3900\n";
  files_["/sys/fs/cgroup/memory/memory.stat"] = "active_file 1\ntotal_active_file 900\n";
  EXPECT_EQ(NextSecond().memory_used_bytes, 3000);
  files_["/sys/fs/cgroup/cpuacct/cpuacct.usage"] = "500000000\n";
  files_["/sys/fs/cgroup/memory/memory.limit_in_bytes"] = "9223372036854771712\n";
  const HostLoad load = NextSecond();
  EXPECT_EQ(load.cpu_permille, 250);
  EXPECT_EQ(load.memory_used_bytes, 250 * 1024);
  EXPECT_EQ(load.memory_limit_bytes, 1000 * 1024);
}

TEST_F(HostMeterTest, TheFullestFileSystemAndEachDeviceOnce) {
  sources_.file_systems = {{500, 1000, "8:1"}, {9, 10, "8:2"}, {500, 1000, "8:1"}};
  files_["/sys/dev/block/8:1/stat"] = files_["/sys/dev/block/8:2/stat"] = " 1 1 10 1 1 1 10 1";
  NextSecond();
  files_["/sys/dev/block/8:1/stat"] = files_["/sys/dev/block/8:2/stat"] = " 9 9 11 9 9 9 13 9";
  const HostLoad load = NextSecond();
  EXPECT_EQ(load.disk_used_bytes, 9);
  EXPECT_EQ(load.disk_read_bytes_per_s, 2 * 512);
  EXPECT_EQ(load.disk_written_bytes_per_s, 6 * 512);
}

TEST_F(HostMeterTest, NetworkAddsBothVersionsOfIp) {
  const std::string names = "TcpExt: A\nTcpExt: 1\nIpExt: InNoRoutes InOctets OutOctets\n";
  files_["/proc/net/netstat"] = names + "IpExt: 0 100 100\n";
  NextSecond();
  files_["/proc/net/netstat"] = names + "IpExt: 0 150 400\n";
  files_["/proc/net/snmp6"] = "Ip6InOctets   \t7\nIp6OutOctets \t0\n";
  const HostLoad load = NextSecond();
  EXPECT_EQ(load.network_received_bytes_per_s, 57);
  EXPECT_EQ(load.network_sent_bytes_per_s, 300);
}

}  // namespace
}  // namespace pgquorum::stats
