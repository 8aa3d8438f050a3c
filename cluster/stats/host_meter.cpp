#include "cluster/stats/host_meter.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

using Words = std::vector<std::string_view>;

constexpr int64_t kKibibyte = 1024;
constexpr int64_t kSectorBytes = 512;
// Larger numbers are unknown, so that sums and units cannot overflow. "No limit" is one of them.
constexpr int64_t kMaxReading = int64_t{1} << 50;
// Counters that are neither summed nor scaled.
constexpr int64_t kMaxCounter = (int64_t{1} << 62) - 1;
constexpr std::size_t kMaxCpus = 8192;
constexpr int64_t kMaxTicks = int64_t{1} << 44;

Words Split(std::string_view text, std::string_view separators = " \t\n") {
  Words words;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find_first_of(separators), text.size());
    if (end > 0) {
      words.push_back(text.substr(0, end));
    }
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return words;
}

int64_t NumberAt(const Words& words, std::size_t index, int64_t max = kMaxReading) {
  int64_t number = kUnknown;
  if (index < words.size()) {
    std::from_chars(words[index].data(), words[index].data() + words[index].size(), number);
  }
  return number < 0 || number > max ? kUnknown : number;
}

// The first line that begins with the word, from there on.
std::string_view FromWord(std::string_view text, std::string_view word) {
  for (std::size_t at = text.find(word); at != std::string_view::npos;
       at = text.find(word, at + 1)) {
    const std::string_view rest = text.substr(at + word.size());
    if ((at == 0 || text[at - 1] == '\n') && (rest.starts_with(' ') || rest.starts_with('\t'))) {
      return text.substr(at);
    }
  }
  return {};
}

Words FirstLine(std::string_view text) {
  return Split(text.substr(0, text.find('\n')));
}

int64_t ValueOf(std::string_view text, std::string_view key, int64_t max = kMaxReading) {
  return NumberAt(FirstLine(FromWord(text, key)), 1, max);
}

int64_t Scaled(int64_t number, int64_t unit) {
  return number < 0 ? kUnknown : number * unit;
}

struct Group {
  std::string path;  // below the hierarchy's root, with a slash at both ends
  bool v1;
};

// The process's control group for a controller, and its ancestors: any of them may set the limit.
// A container may see its own group as the root, and then the other directories do not exist.
std::vector<Group> GroupsOf(std::string_view groups, std::string_view controller) {
  Group group{"/", false};
  for (const std::string_view line : Split(groups, "\n")) {
    const std::size_t first = line.find(':');
    const std::size_t second = line.find(':', first + 1);
    if (second == std::string_view::npos) {
      continue;
    }
    const Words controllers = Split(line.substr(first + 1, second - first - 1), ",");
    const bool v1 = std::ranges::count(controllers, controller) > 0;
    if (v1 || (controllers.empty() && !group.v1)) {
      group = {std::string(line.substr(second + 1)), v1};
    }
  }
  std::vector<Group> chain = {{"/", group.v1}};
  for (const std::string_view name : Split(group.path, "/")) {
    chain.push_back({chain.back().path + std::string(name) + "/", group.v1});
  }
  return chain;
}

// `file` begins with its controller's name.
std::string ReadGroup(const HostSources& sources, const Group& group, const std::string& file) {
  const std::string hierarchy = group.v1 ? "/" + file.substr(0, file.find('.')) : "";
  return sources.read("/sys/fs/cgroup" + hierarchy + group.path + file);
}

int64_t GroupNumber(const HostSources& sources, const Group& group, const std::string& file) {
  return NumberAt(Split(ReadGroup(sources, group, file)), 0, kMaxCounter);
}

// How many cores the group may use; 0: it has no quota.
double CpuQuota(const HostSources& sources, const Group& group) {
  const std::string text = group.v1 ? ReadGroup(sources, group, "cpu.cfs_quota_us") + " " +
                                          ReadGroup(sources, group, "cpu.cfs_period_us")
                                    : ReadGroup(sources, group, "cpu.max");
  const Words words = Split(text);
  return std::max(0.0, Percent(NumberAt(words, 0), NumberAt(words, 1)) / 100);
}

int64_t CpuUsedUs(const HostSources& sources, const Group& group) {
  if (!group.v1) {
    return ValueOf(ReadGroup(sources, group, "cpu.stat"), "usage_usec", kMaxCounter);
  }
  const int64_t used_ns = GroupNumber(sources, group, "cpuacct.usage");
  return used_ns < 0 ? kUnknown : used_ns / 1000;
}

struct Ticks {
  int64_t busy = 0;
  int64_t all = 0;
};

// Time stolen by a hypervisor is busy; time that waits for a disk is not.
Ticks CpuTicks(std::string_view stat, const std::set<int64_t>& cpus) {
  constexpr std::size_t kIdle = 4;
  constexpr std::size_t kIoWait = 5;
  constexpr std::size_t kSteal = 8;
  Ticks allowed;
  Ticks machine;
  for (std::size_t i = 0; i <= kMaxCpus && stat.starts_with("cpu"); ++i) {
    const Words words = FirstLine(stat);
    const bool sum = words[0] == "cpu";
    if (sum || cpus.contains(NumberAt({words[0].substr(3)}, 0))) {
      Ticks& ticks = sum ? machine : allowed;
      for (std::size_t column = 1; column <= kSteal; ++column) {
        const int64_t spent = std::max<int64_t>(0, NumberAt(words, column, kMaxTicks));
        ticks.all += spent;
        ticks.busy += column == kIdle || column == kIoWait ? 0 : spent;
      }
    }
    stat.remove_prefix(std::min(stat.find('\n'), stat.size() - 1) + 1);
  }
  return allowed.all > 0 ? allowed : machine;
}

void MeasureMemory(const HostSources& sources, std::string_view groups, HostLoad& load) {
  const std::string meminfo = sources.read("/proc/meminfo");
  const int64_t total = Scaled(ValueOf(meminfo, "MemTotal:"), kKibibyte);
  const int64_t available = Scaled(ValueOf(meminfo, "MemAvailable:"), kKibibyte);
  if (available >= 0 && total >= available) {
    load.memory_used_bytes = total - available;
    load.memory_limit_bytes = total;
  }
  for (const Group& group : GroupsOf(groups, "memory")) {
    const int64_t limit =
        GroupNumber(sources, group, group.v1 ? "memory.limit_in_bytes" : "memory.max");
    if (limit <= 0 || (total > 0 && limit >= total)) {
      continue;
    }
    const int64_t charged =
        GroupNumber(sources, group, group.v1 ? "memory.usage_in_bytes" : "memory.current");
    const std::string stat = ReadGroup(sources, group, "memory.stat");
    const std::string prefix = group.v1 ? "total_" : "";
    const int64_t cache = std::max<int64_t>(0, ValueOf(stat, prefix + "inactive_file")) +
                          std::max<int64_t>(0, ValueOf(stat, prefix + "active_file"));
    const int64_t used = std::max<int64_t>(0, charged - cache);
    // Whichever has less left runs out first.
    if (charged >= 0 && (load.memory_limit_bytes < 0 ||
                         limit - used < load.memory_limit_bytes - load.memory_used_bytes)) {
      load.memory_used_bytes = used;
      load.memory_limit_bytes = limit;
    }
  }
}

// /proc/net/netstat has a line of names above each line of numbers.
int64_t Ipv4Counter(std::string_view netstat, std::string_view name) {
  const std::string_view section = FromWord(netstat, "IpExt:");
  const Words names = FirstLine(section);
  const auto column = static_cast<std::size_t>(std::ranges::find(names, name) - names.begin());
  return column == names.size()
             ? kUnknown
             : NumberAt(FirstLine(FromWord(section.substr(1), "IpExt:")), column, kMaxCounter);
}

}  // namespace

HostLoad HostMeter::Measure(int64_t now_ns, const HostSources& sources) {
  const std::string groups = sources.read("/proc/self/cgroup");
  HostLoad load;
  load.cpu_permille = MeasureCpu(now_ns, sources, groups);
  MeasureMemory(sources, groups, load);
  MeasureDisks(now_ns, sources, load);
  MeasureNetwork(now_ns, sources, load);
  return load;
}

// The higher of two shares: of the allowed cores, and of the smallest quota.
int64_t HostMeter::MeasureCpu(int64_t now_ns, const HostSources& sources, std::string_view groups) {
  const Ticks ticks = CpuTicks(sources.read("/proc/stat"), sources.cpus);
  const double busy = busy_ticks_.Update(now_ns, ticks.busy);
  const double all = all_ticks_.Update(now_ns, ticks.all);
  double share = busy >= 0 && all > 0 ? busy / all : kUnknown;

  double cores = 0;
  int64_t used_us = kUnknown;
  for (const Group& group : GroupsOf(groups, "cpu")) {
    const double quota = CpuQuota(sources, group);
    if (quota > 0 && (cores == 0 || quota < cores)) {
      cores = quota;
      used_us = CpuUsedUs(sources, group);
    }
  }
  if (const double us_per_s = group_cpu_us_.Update(now_ns, used_us); us_per_s >= 0) {
    share = std::max(share, us_per_s / 1e6 / cores);
  }
  return share < 0 ? kUnknown : std::llround(1000 * std::min(share, 1.0));
}

void HostMeter::MeasureDisks(int64_t now_ns, const HostSources& sources, HostLoad& load) {
  constexpr std::size_t kSectorsRead = 2;
  constexpr std::size_t kSectorsWritten = 6;
  std::set<std::string> devices;
  int64_t read = 0;
  int64_t written = 0;
  for (const FileSystemUse& use : sources.file_systems) {
    if (Percent(use.used_bytes, use.total_bytes) >
        Percent(load.disk_used_bytes, load.disk_total_bytes)) {
      load.disk_used_bytes = use.used_bytes;
      load.disk_total_bytes = use.total_bytes;
    }
    if (devices.insert(use.device).second) {
      const std::string stat = sources.read("/sys/dev/block/" + use.device + "/stat");
      const Words words = Split(stat);
      read += std::max<int64_t>(0, NumberAt(words, kSectorsRead)) * kSectorBytes;
      written += std::max<int64_t>(0, NumberAt(words, kSectorsWritten)) * kSectorBytes;
    }
  }
  if (read == 0 && written == 0) {
    // Overlays, Btrfs and ZFS name no block device: all disks of the machine then.
    const std::string vmstat = sources.read("/proc/vmstat");
    read = Scaled(ValueOf(vmstat, "pgpgin"), kKibibyte);
    written = Scaled(ValueOf(vmstat, "pgpgout"), kKibibyte);
  }
  load.disk_read_bytes_per_s = disk_read_.Rounded(now_ns, read);
  load.disk_written_bytes_per_s = disk_written_.Rounded(now_ns, written);
}

// IP's counters, because the interfaces' count a packet again for each bond, bridge and VLAN.
void HostMeter::MeasureNetwork(int64_t now_ns, const HostSources& sources, HostLoad& load) {
  const std::string ipv4 = sources.read("/proc/net/netstat");
  const std::string ipv6 = sources.read("/proc/net/snmp6");
  const auto octets = [&](const std::string& name) {
    return Ipv4Counter(ipv4, name) + std::max<int64_t>(0, ValueOf(ipv6, "Ip6" + name, kMaxCounter));
  };
  load.network_received_bytes_per_s = network_received_.Rounded(now_ns, octets("InOctets"));
  load.network_sent_bytes_per_s = network_sent_.Rounded(now_ns, octets("OutOctets"));
}

int64_t PrivateBytes(const HostSources& sources) {
  return Scaled(ValueOf(sources.read("/proc/self/status"), "RssAnon:"), kKibibyte);
}

}  // namespace pgquorum::stats
