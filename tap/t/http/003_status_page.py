"""The status page in headless Chromium. With PGQUORUM_SCREENSHOTS=DIR it saves pictures there."""
import os
import pathlib
import shutil

from selenium import webdriver
from selenium.webdriver.chrome.service import Service

from pgquorum_tap import main
from pgquorum_tap.waiting import wait_for
from pgquorum_tap.web import request

FLAGS = ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--no-proxy-server", "--hide-scrollbars", "--lang=en-GB",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
MARKUP = "<img src=x onerror=alert(1)><b>"


class Page:
    """The page of the witness, which stays up while the data nodes fail over."""

    def __init__(self, test):
        self.cluster = test.cluster(nodes=4, witness=True)
        self.node = self.cluster.nodes["node4"]
        self.origin = f"http://{self.node.host}:{self.node.http_port}/"
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        for flag in (*FLAGS, f"--user-data-dir={test.directory()}", *(["--no-sandbox"] if os.geteuid() == 0 else [])):
            options.add_argument(flag)
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        self.browser = webdriver.Chrome(service=Service(shutil.which("chromedriver")), options=options)
        test.on_end(self.browser.quit)
        self.resize(1200, 800)
        self.browser.get(self.origin + "status")

    def run(self, script, *arguments):
        return self.browser.execute_script(script, *arguments)

    def texts(self, selector):
        return self.run("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText)", selector)

    def await_text(self, selector, *words):
        """Of the first element that the selector finds."""
        def shown():
            text = "".join(self.texts(selector)[:1])
            assert all(word in text for word in words), text
            return True
        wait_for(shown, f"{selector} shows {words}", errors=AssertionError)

    def resize(self, width, height):
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                     {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})

    def use_scheme(self, scheme):
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia",
                                     {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def screenshot(self, name, width=1200):
        if directory := os.environ.get("PGQUORUM_SCREENSHOTS"):
            self.resize(width, self.run("return Math.ceil(document.body.getBoundingClientRect().height)"))
            self.browser.save_screenshot(str(pathlib.Path(directory, f"{name}.png")))


def card(node):
    return f'.member[data-name="{node}"]'


def it_draws_the_topology(test, page):
    page.await_text("#verdict", "healthy")
    page.await_text(".member.leader", page.cluster.await_primary(), "primary", "healthy")
    for standby in page.cluster.standbys():
        page.await_text(card(standby), "sync standby", "Lag", " ms", f":{page.cluster.nodes[standby].port}")
    page.await_text(card("node4"), "witness")
    assert len(page.texts("#links path.sync")) == 2
    page.await_text("#alerts", "No alert is firing")


def it_follows_a_failover(test, page):
    cluster = page.cluster
    old = cluster.await_primary()
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    page.await_text(".member.leader", new)
    page.await_text(card(old), "failed")
    page.await_text("#verdict", "degraded")
    page.await_text("#history tbody tr", "failover", f"{old} → {new}", "detect ", "elect ", "promote ")
    page.screenshot("failed")
    cluster.start(old)
    cluster.await_healthy()
    cluster.sql("SELECT system.failover(%s)", (old,), node=old)
    page.await_text("#history tbody tr", "switchover", f"{new} → {old}", "promote ")
    cluster.await_healthy()
    page.await_text("#verdict", "healthy")


def it_shows_lag_and_firing_alerts(test, page):
    cluster = page.cluster
    standby = cluster.standbys()[-1]
    cluster.sql("SELECT system.set_node_tag(n, 'zone', 'zone-' || right(n, 1)) FROM unnest(%s) n", (cluster.data_nodes(),))
    cluster.sql("SELECT system.create_alert('node_degraded', %s)", ("node.status = 'degraded'",))
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    cluster.sql("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 3000000))")
    page.await_text(card(standby), "degraded", "2.9 MB", "replay is paused")
    page.await_text("#alerts", "node_degraded", standby)
    backgrounds = set()
    for scheme in ("dark", "light"):
        page.use_scheme(scheme)
        backgrounds.add(page.run("return getComputedStyle(document.body).backgroundColor"))
        page.screenshot(scheme)
    assert len(backgrounds) == 2
    page.resize(390, 800)
    assert page.run("return document.documentElement.scrollWidth") <= 390
    page.screenshot("phone", 390)
    page.resize(1200, 800)
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    page.await_text("#alerts", "No alert is firing")


def users_text_stays_text(test, page):
    page.cluster.sql("SELECT system.set_node_tag('node1', 'note', %s)", (MARKUP,))
    page.await_text(card("node1"), f"note={MARKUP}")
    assert not page.texts("img, b")


def it_loads_nothing_from_elsewhere(test, page):
    loaded = page.run("return performance.getEntriesByType('resource').map((entry) => entry.name)")
    assert {name.removeprefix(page.origin) for name in loaded} == {"status.css", "status.js", "status.json"}, loaded
    assert page.browser.get_log("browser") == []
    policy = request(page.node, "/status").headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "unsafe" not in policy, policy


def it_says_when_its_node_stops_answering(test, page):
    for stop, start in ((page.cluster.pause, page.cluster.resume), (page.cluster.kill, page.cluster.start)):
        stop("node4")
        page.await_text("#verdict", "no answer")
        page.await_text("#offline:not([hidden])", "node4 does not answer")
        assert page.texts("#offline a") == page.cluster.data_nodes()
        page.screenshot("offline")
        start("node4")
        page.await_text("#verdict", "healthy")
        assert not page.texts("#offline:not([hidden])")


main(it_draws_the_topology, it_follows_a_failover, it_shows_lag_and_firing_alerts, users_text_stays_text,
     it_loads_nothing_from_elsewhere, it_says_when_its_node_stops_answering, shared=Page)
