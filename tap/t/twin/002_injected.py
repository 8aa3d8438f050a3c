#!/usr/bin/python3
"""The twin finds the defects that are put into a second plain server, and shrinks their scripts."""
import pathlib
import sys

from pgquorum_tap import main

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from twin import bench, lists, player  # noqa: E402
from twin.rig import Rig, running  # noqa: E402
from twin.script import Step, parse, render  # noqa: E402
from twin.setups import Plain  # noqa: E402
from twin.workloads import generator, smith  # noqa: E402

SCRIPT = """CREATE TABLE t (k int PRIMARY KEY, v text);
            INSERT INTO t VALUES (1, 'a'), (2, 'b');
            CREATE TABLE bystander (k int);
            BEGIN;
            UPDATE t SET v = 'c' WHERE k = hook(1);
            COMMIT;
            SELECT count(*) FROM bystander;"""
REFUSAL = lists.Accepted("refusal", ["primary"], "A test.", "docs/sharding/distributed-tables.md#limits", "0A000",
                         "^not on this set-up")


class Hooked(Plain):
    """Scripts call the function hook(), which returns its argument after it has run the injected defect."""

    name = "primary"

    def inject(self, defect):
        self.admin().rows(f"""CREATE OR REPLACE FUNCTION pg_catalog.hook(n int) RETURNS int SECURITY DEFINER LANGUAGE plpgsql
                              AS $$BEGIN {defect}; RETURN n; END$$""".replace("BEGIN ;", "BEGIN"))

    def prepare(self):
        super().prepare()
        self.inject("")


def two_servers(test):
    servers = []
    for _ in range(2):
        context = running(Hooked())
        servers.append(context.__enter__())
        test.on_end(context.__exit__, None, None, None)
    return Rig(*servers, lists.Lists([REFUSAL], []))


def kinds(rig, defect, text=SCRIPT):
    rig.setup.inject(defect)
    return [fault.kind for fault in rig.play(parse(text)).faults]


def each_defect_is_found(test, rig):
    for defect, found in (("", []), ("n := 3", ["result"]), ("n := 2", ["rows"]), ("COMMENT ON TABLE t IS 'x'", ["schema"]),
                          ("RAISE 'not on this set-up' USING ERRCODE = 'XX000'", ["internal"]),
                          ("RAISE 'something else' USING ERRCODE = '0A000'", ["error"]),
                          ("PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", ["crash"]),
                          ("RAISE LOG 'process was terminated by signal 11'", ["crash"])):
        assert kinds(rig, defect) == found, defect


def a_database_that_cannot_be_emptied_is_a_fault(test, rig):
    refuse = """CREATE FUNCTION pg_catalog.refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
                CREATE EVENT TRIGGER refuse ON sql_drop EXECUTE FUNCTION refuse()"""
    assert kinds(rig, refuse, "SELECT hook(1);") == ["schema", "event"]
    assert kinds(rig, "") == []


def the_order_of_a_named_query_counts(test, rig):
    query = "SELECT i FROM generate_series(1, 3) i ORDER BY hook(i)"
    for text in (f'DECLARE "a b" CURSOR WITH HOLD FOR {query};\nFETCH ALL FROM "a b";', f"PREPARE p AS {query};\nEXECUTE p;",
                 f"COPY ({query}) TO STDOUT;"):
        assert kinds(rig, "n := -n", text) == ["result"], text


def a_view_that_is_not_populated_differs(test, rig):
    text = "CREATE MATERIALIZED VIEW v AS SELECT WHERE false;\nSELECT hook(1);"
    assert kinds(rig, "REFRESH MATERIALIZED VIEW v WITH NO DATA", text) == ["rows"]


def a_statement_without_an_answer_is_a_hang(test, rig):
    test.on_end(setattr, player, "DEADLINE_S", player.DEADLINE_S)
    player.DEADLINE_S = 0
    assert kinds(rig, "PERFORM pg_sleep(600)", "SELECT hook(1);") == ["hang"]


def the_script_goes_on_after_a_refusal(test, rig):
    rig.setup.inject("RAISE 'not on this set-up' USING ERRCODE = '0A000'")
    report = rig.play(parse(SCRIPT))
    assert (report.faults, report.accepted, report.steps, report.ended_early) == ([], 1, 7, ""), report


def waits_are_compared(test, rig):
    text = "CREATE TABLE t AS SELECT 1 k;\nBEGIN;\nUPDATE t SET k = 5;\n-- @session 3\nUPDATE t SET k = k + 1;\n"
    rig.setup.inject("")
    report = rig.play(parse(text + "-- @session 1\nCOMMIT;"))
    assert (report.faults, report.waits, report.succeeded) == ([], 1, 5), report
    lock = "BEGIN;\nSELECT pg_advisory_xact_lock(hook(1));\n-- @session 3\nSELECT pg_advisory_xact_lock(1);"
    assert kinds(rig, "n := 2", lock) == ["wait"]


def a_failure_shrinks(test, rig):
    rig.setup.inject("n := 3")
    script = parse(SCRIPT)
    report = rig.play(script)
    assert rig.shrink(script[:report.steps], report.faults[0], 600) == [script[0], script[1], script[4]]


def an_open_fault_must_show(test, rig):
    fault = lists.OpenFault("f", "router", ["primary"], "result", "SELECT hook(1);", subject="^SELECT hook")
    listed = Rig(rig.plain, rig.setup, lists.Lists([], [fault]))
    for defect, shows in (("n := 2", True), ("", False)):
        rig.setup.inject(defect)
        report = listed.play(parse(fault.script))
        assert listed.reproduces(fault) == shows == bool(report.open_faults) and not report.faults


def a_seed_gives_one_script(test, rig):
    rig.setup.inject("")
    script = generator.generate(rig.plain, 1, generator.Options(steps=60))
    assert script == generator.generate(rig.setup, 1, generator.Options(steps=60)) == parse(render(script))
    assert script[:5] != generator.generate(rig.plain, 2, generator.Options(steps=5))[:5]
    rig.setup.reset()


def sqlsmith_finds_nothing_between_equal_servers(test, rig):
    script = smith.generate(rig.plain, 1, 40)
    assert any(step.sql.startswith("select") for step in script)
    assert [fault for fault in rig.play(script).faults if fault.kind not in lists.UNPROMISED] == []


def a_slow_statement_is_listed(test, rig):
    rig.setup.inject("PERFORM count(*) FROM (SELECT generate_series(1, 3000000)) s")
    assert bench.slow_statements(rig, [Step("SELECT 1"), Step("SELECT hook(1)")])[0].statement == "SELECT hook(1)"


main(each_defect_is_found, a_database_that_cannot_be_emptied_is_a_fault, the_order_of_a_named_query_counts,
     a_view_that_is_not_populated_differs, a_statement_without_an_answer_is_a_hang, the_script_goes_on_after_a_refusal,
     waits_are_compared, a_failure_shrinks, an_open_fault_must_show, a_seed_gives_one_script,
     sqlsmith_finds_nothing_between_equal_servers, a_slow_statement_is_listed, shared=two_servers)
