// Polls status.json and draws it. Text enters the page only as text nodes, never as markup.
"use strict";

const POLL_MS = 1000;
const TIMEOUT_MS = 4000;
const TONES = {healthy: "good", degraded: "warn", drained: "warn", failed: "bad", fenced: "bad"};
const STEPS = [["detect", "detected_us", "started_us"], ["elect", "started_us", "appointed_us"],
               ["promote", "appointed_us", "finished_us"]];

const byId = (id) => document.getElementById(id);
let latest = null;
let answeredAt = null;

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children.filter((child) => child !== null));
  return made;
}

// Leaves what has not changed alone, so that a selection or a focused link survives.
function show(id, ...children) {
  const target = byId(id);
  const fresh = element("div", "", ...children);
  const same = target.childNodes.length === fresh.childNodes.length &&
      [...target.childNodes].every((child, i) => child.isEqualNode(fresh.childNodes[i]));
  if (!same) target.replaceChildren(...fresh.childNodes);
}

const pill = (tone, text) => element("span", `pill ${tone}`, text);
const empty = (text) => element("p", "empty", text);
const plural = (count, word) => `${count} ${word}${count === 1 ? "" : "s"}`;

function duration(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 10000) return `${(ms / 1000).toFixed(2)} s`;
  if (ms < 120000) return `${Math.round(ms / 1000)} s`;
  if (ms < 7200000) return `${Math.round(ms / 60000)} min`;
  return ms < 172800000 ? `${Math.round(ms / 3600000)} h` : `${Math.round(ms / 86400000)} days`;
}

function age(status, us) {
  const ms = Math.max(0, status.now_us - us) / 1000;
  return ms < 10000 ? `${Math.floor(ms / 1000)} s` : duration(ms);
}

function bytes(count) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  return `${(count / 1024 ** power).toFixed(power ? 1 : 0)} ${units[power]}`;
}

const primaryOf = (status) => status.members.find((member) => member.role === "leader");

function verdict(status) {
  if (status.standalone) return [TONES[status.status] ?? "bad", status.status];
  if (status.components.consensus === "down") return ["bad", "consensus worker down"];
  if (status.components.consensus !== "up") return ["bad", "no quorum"];
  return status.cluster_status === "down" ? ["bad", "no primary"] : [TONES[status.cluster_status], status.cluster_status];
}

function showSummary(status) {
  const tile = (title, tone, figure, note) =>
    element("div", "", element("dt", "", title), element("dd", `figure ${tone}`, figure), element("dd", "muted", note));
  const primary = primaryOf(status);
  const healthy = status.members.filter((member) => member.status === "healthy").length;
  const synchronous = status.members.filter((member) => member.role === "quorum_standby").length;
  const tiles = [
    primary ? tile("Primary", "", primary.name, `timeline ${primary.timeline ?? "unknown"}`)
            : tile("Primary", status.standalone ? "" : "bad", "none", status.coordinator_state ?? ""),
    tile("Healthy nodes", healthy === status.members.length ? "" : "warn", `${healthy} of ${status.members.length}`,
         status.standalone ? "standalone server" : `automatic failover is ${status.pause ? "paused" : "on"}`),
  ];
  if (!status.standalone) {
    tiles.push(
      tile("Raft leader", status.raft_leader ? "" : "bad", status.raft_leader ?? "none", `term ${status.term}`),
      status.required_acks > 0
        ? tile("Commits wait for", "", plural(status.required_acks, "standby"), `of ${synchronous} synchronous`)
        : tile("Commits wait for", "", "no standby", "asynchronous replication"));
  }
  const planned = status.scheduled_switchover;
  if (planned) {
    tiles.push(tile("Scheduled switchover", "", `to ${planned.to ?? "any standby"}`, new Date(planned.at).toLocaleString()));
  }
  show("summary", ...tiles);
}

function roleOf(member) {
  if (member.observer) return "observer";
  return {leader: "primary", quorum_standby: "sync standby", replica: "standby", standby_leader: "standby"}[member.role] ?? member.role;
}

function factsOf(member) {
  const score = ["Health", member.health_score ?? "–"];
  if (member.role === "witness") return [["Data", "none"], score];
  if (member.role === "leader") return [["WAL position", member.lsn], ["Timeline", member.timeline ?? "–"], score];
  return [["Lag", member.lag_ms === null ? "–" : duration(member.lag_ms)],
          ["Behind", typeof member.lag === "number" ? bytes(member.lag) : "–"], score];
}

function memberName(member) {
  if (!/^https?:\/\//.test(member.api_url ?? "")) return member.name;
  const link = element("a", "", member.name);
  link.href = member.api_url.replace(/patroni$/, "status");
  return link;
}

function memberCard(member) {
  const tone = TONES[member.status] ?? "idle";
  const level = element("div", "");
  level.style.width = `${member.health_score ?? 0}%`;
  const labels = [
    ...["fenced", "drained", "pending_restart"].filter((flag) => member[flag] && flag !== member.status),
    ...Object.entries(member.tags ?? {}).map(([name, value]) => (value === true ? name : `${name}=${value}`)),
  ];
  const card = element("article", `member ${tone} ${member.role === "leader" ? "leader" : ""}`,
    element("div", "row", element("h3", "", memberName(member)), pill(tone, member.status)),
    element("div", "row", element("span", "role", roleOf(member)), element("span", "muted", `${member.host}:${member.port}`)),
    element("dl", "facts", ...factsOf(member).map(([name, value]) =>
      element("div", "", element("dt", "", name), element("dd", "", String(value))))),
    element("div", "meter", level),
    member.reason ? element("p", "reason", member.reason) : null,
    labels.length ? element("div", "tags", ...labels.map((label) => element("span", "tag", label))) : null);
  card.dataset.name = member.name;
  return card;
}

// The primary and the witnesses on top, and every standby one tier below its upstream.
function tiersOf(members) {
  const named = new Map(members.map((member) => [member.name, member]));
  const depth = (member, limit) => {
    if (member.role === "leader" || member.role === "witness") return 0;
    const upstream = named.get(member.upstream);
    return upstream && limit > 0 ? depth(upstream, limit - 1) + 1 : 1;
  };
  const tiers = [];
  for (const member of members) (tiers[depth(member, members.length)] ??= []).push(member);
  return tiers.filter(Boolean);
}

function drawLinks(members) {
  const svg = byId("links");
  const origin = svg.getBoundingClientRect();
  const boxes = new Map([...document.querySelectorAll(".member")].map((card) => [card.dataset.name, card.getBoundingClientRect()]));
  svg.replaceChildren(...members.filter((member) => boxes.has(member.upstream)).map((member) => {
    const [from, to] = [boxes.get(member.upstream), boxes.get(member.name)];
    const [x1, y1] = [from.left + from.width / 2 - origin.left, from.bottom - origin.top];
    const [x2, y2] = [to.left + to.width / 2 - origin.left, to.top - origin.top];
    const middle = (y1 + y2) / 2;
    const path = document.createElementNS(svg.namespaceURI, "path");
    path.setAttribute("d", `M${x1} ${y1} C${x1} ${middle + 14} ${x2} ${middle - 14} ${x2} ${y2}`);
    path.setAttribute("class", member.role === "quorum_standby" ? "sync" : "async");
    return path;
  }));
}

// A spacer opposite each witness keeps the primary in the middle.
function tierRow(tier) {
  const witnesses = tier.filter((member) => member.role === "witness");
  const others = tier.filter((member) => member.role !== "witness");
  return element("div", "tier", ...witnesses.map(() => element("div", "spacer")), ...[...others, ...witnesses].map(memberCard));
}

function showTopology(status) {
  const tiers = tiersOf(status.members).map(tierRow);
  show("members", ...(tiers.length ? tiers : [empty(status.reason ?? "The members are not known yet.")]));
  drawLinks(status.members);
}

function showAlerts(status) {
  if (!status.alerts?.length) {
    const unknown = status.standalone ? "A standalone server has no alerts." : "The alerts are not available.";
    return show("alerts", empty(status.alerts ? "No alert is firing." : unknown));
  }
  show("alerts", ...status.alerts.map((alert) => {
    const tone = {critical: "bad", info: "idle"}[alert.severity] ?? "warn";
    const details = [alert.subject, alert.value, alert.since_us && `for ${age(status, alert.since_us)}`,
                     alert.silenced && "silenced"];
    return element("article", `alert ${tone}`, element("div", "row", element("h3", "", alert.name), pill(tone, alert.severity)),
                   element("p", "muted", details.filter(Boolean).join(" · ")));
  }));
}

function showFacts(id, facts) {
  show(id, ...facts.map(([name, value, tone]) => element("div", "", element("dt", "", name), element("dd", tone, String(value)))));
}

function showRouter({router}) {
  byId("router-section").hidden = !router;
  if (!router) return;
  showFacts("router", [
    ["State", router.listening ? "listening" : "not listening", router.listening ? "" : "bad"],
    ["Clients", router.clients],
    ["Waiting", router.waiting, router.waiting ? "warn" : ""],
    ["Pinned", router.pinned],
    ...router.servers.map(server => [server.name,
      `${server.connections} connections, ${server.write_transactions} writes, ${server.read_transactions} reads`]),
  ]);
}

function showFusion({fusion}) {
  byId("fusion-section").hidden = !fusion;
  if (!fusion) return;
  const requests = fusion.hits + fusion.misses;
  const facts = [
    ["Storage", fusion.open ? "open" : "not open", fusion.open ? "" : "bad"],
    ["Instances", fusion.members],
    ["Not fenced yet", fusion.evicted, fusion.evicted ? "bad" : ""],
    ["Being recovered", fusion.recovering, fusion.recovering ? "warn" : ""],
    ["Hit rate", requests > 0 ? `${(100 * fusion.hits / requests).toFixed(1)} %` : "–"],
    ["Pages in / out", `${fusion.pages_received} / ${fusion.pages_sent}`],
    ["Mean transfer", fusion.pages_received ? `${(fusion.transfer_us / fusion.pages_received / 1000).toFixed(2)} ms` : "–"],
    ["Past images", fusion.past_images],
    ["Buckets remastered", fusion.remastered],
    ["Global locks", fusion.global_locks],
    ["Lock waits", fusion.lock_waits],
    ["Deadlocks", fusion.deadlocks],
    ["Messages sent / unacknowledged", `${fusion.messages_sent} / ${fusion.unacknowledged}`],
  ];
  showFacts("fusion", facts);
}

// The times come from the clocks of different nodes, so a step may seem to end before it begins.
function stepsOf(change) {
  return STEPS.filter(([, from, to]) => change[from] && change[to])
      .map(([name, from, to]) => ({name, ms: Math.max(0, change[to] - change[from]) / 1000}));
}

const totalOf = (steps) => steps.reduce((sum, step) => sum + step.ms, 0);

function changeRow(status, change, longest) {
  const steps = stepsOf(change);
  const bar = element("div", "bar", ...steps.map((step) => {
    const part = element("div", step.name);
    part.style.width = `${100 * step.ms / longest}%`;
    return part;
  }));
  const when = change.started_us ?? change.finished_us;
  const tone = {succeeded: "good", running: "warn"}[change.outcome] ?? "idle";
  return element("tr", "",
    element("td", "", when ? new Date(when / 1000).toLocaleString() : "–",
            when ? element("p", "muted", `${age(status, when)} ago`) : null),
    element("td", "", pill(tone, change.outcome === "succeeded" ? change.kind : `${change.kind}, ${change.outcome}`)),
    element("td", "", [change.old_primary, change.new_primary ?? "none"].filter(Boolean).join(" → ")),
    element("td", "why muted", change.reason),
    element("td", "steps", bar, element("p", "muted", steps.map((step) => `${step.name} ${duration(step.ms)}`).join(" · "))),
    element("td", "", steps.length ? duration(totalOf(steps)) : "–"));
}

function showHistory(status) {
  if (!status.history?.length) {
    return show("history", empty(status.history || status.standalone ? "No failover has happened." : "The history is not available."));
  }
  const longest = Math.max(1, ...status.history.map((change) => totalOf(stepsOf(change))));
  const titles = ["When", "Event", "Primary", "Reason", "Steps", "Total"].map((title) => element("th", "", title));
  show("history", element("table", "", element("thead", "", element("tr", "", ...titles)),
                          element("tbody", "", ...status.history.map((change) => changeRow(status, change, longest)))));
}

function render(status) {
  const [tone, word] = verdict(status);
  document.title = `${status.scope}: ${word} · pgquorum`;
  show("cluster", status.scope);
  show("verdict", pill(tone, word));
  show("source", `as seen by ${status.node_id} · updated ${answeredAt.toLocaleTimeString()}`);
  show("version", `pgquorum ${status.version}`);
  showSummary(status);
  showTopology(status);
  showAlerts(status);
  showRouter(status);
  showFusion(status);
  showHistory(status);
}

function showOffline() {
  const others = (latest?.members ?? []).filter((member) => member.name !== latest.node_id).map(memberName)
      .filter((name) => name instanceof Node);
  document.title = "no answer · pgquorum";
  show("verdict", pill("bad", "no answer"));
  show("offline",
    latest ? `${latest.node_id} does not answer. This is its state at ${answeredAt.toLocaleTimeString()}.` : "The node does not answer.",
    others.length ? " Try" : null, ...others.flatMap((link) => [" ", link]));
}

async function poll() {
  let online = false;
  try {
    const response = await fetch("status.json", {signal: AbortSignal.timeout(TIMEOUT_MS)});
    if (!response.ok) throw new Error(`status ${response.status}`);
    latest = await response.json();
    answeredAt = new Date();
    online = true;
  } catch {
    showOffline();
  }
  setTimeout(poll, POLL_MS);
  byId("offline").hidden = online;
  document.body.classList.toggle("offline", !online);
  if (online) render(latest);
}

addEventListener("resize", () => latest && drawLinks(latest.members));
poll();
