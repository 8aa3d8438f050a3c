#!/usr/bin/python3
"""The twin's comparison, lists, scripts and shrinking, without a server."""
import pathlib
import random
import sys

from pgquorum_tap import main

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from twin import compare, lists, script  # noqa: E402
from twin.compare import Difference, State, Table  # noqa: E402
from twin.script import Step  # noqa: E402
from twin.session import Outcome, Result  # noqa: E402
from twin.shrink import shrink  # noqa: E402
from twin.workloads import files, names  # noqa: E402

PAGE = "docs/sharding/distributed-tables.md"
REFUSAL = {"kind": "refusal", "setups": ["shards"], "reason": "It has no such index.", "page": f"{PAGE}#limits",
           "sqlstate": "0A000", "message": "cannot have an exclusion constraint"}
FAULT = {"name": "f", "area": "router", "setups": ["router"], "kind": "result", "subject": "^SELECT lastval",
         "script": "SELECT lastval();"}


def selected(*values, columns=("a:23",)):
    return Outcome([Result(f"SELECT {len(values)}", columns, [(value,) for value in values])])


def raises(exception, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except exception:
        return True
    return False


def each_difference_of_an_answer_has_its_kind(test):
    both, internal = selected("1", "2"), Outcome(sqlstate="XX000", message="cache lookup failed")
    for sql, plain, ours, kinds in (
            ("SELECT a", both, selected("1", "2"), []),
            ("SELECT a", both, selected("2", "1"), ["order"]),
            ("SELECT a FROM (SELECT a ORDER BY 1) s WHERE b = 'order by'", both, selected("2", "1"), ["order"]),
            ("SELECT a ORDER BY abs(a)", both, selected("2", "1"), ["result"]),
            ("SELECT a", both, selected("1", "3"), ["result"]),
            ("SELECT a", selected("1", "1", "2"), selected("1", "2", "2"), ["result"]),
            ("SELECT a", selected(""), selected(None), ["result"]),
            ("SELECT a", both, selected("1", "2", columns=("a:20",)), ["result"]),
            ("SELECT a; SELECT a", Outcome(both.results * 2), both, ["result"]),
            ("DELETE", Outcome([Result("DELETE 2")]), Outcome([Result("DELETE 1")]), ["result"]),
            ("EXPLAIN", Outcome([Result("EXPLAIN", (), [("Seq",)])]), Outcome([Result("EXPLAIN", (), [("Index",)])]), ["plan"]),
            ("INSERT", Outcome(sqlstate="23505", message="a"), Outcome(sqlstate="23505", message="b"), []),
            ("INSERT", Outcome(sqlstate="23505"), Outcome(sqlstate="23503"), ["error"]),
            ("INSERT", Outcome(sqlstate="23505"), both, ["success"]),
            ("SELECT a", both, internal, ["internal"]),
            ("SELECT a", Outcome(sqlstate="XX000", message="another"), internal, ["internal"]),
            ("SELECT a", both, Outcome(sqlstate="0A000", lost=True), ["crash"])):
        assert [found.kind for found in compare.outcomes(Step(sql), plain, ours)] == kinds, (sql, plain, ours)
    for ours, kinds in ((selected("7"), []), (internal, ["internal"]), (Outcome(lost=True), ["crash"]),
                        (Outcome(sqlstate="22012"), []), (Outcome(sqlstate="42703"), ["error"])):
        assert [found.kind for found in compare.outcomes(Step("SELECT a", unchecked=True), both, ours)] == kinds


def gaps_hide_no_other_difference(test):
    def state(*rows, schema="CREATE TABLE t"):
        return State({"t": Table(list(rows), frozenset({0}))}, {"TABLE t": schema} if schema else {})
    plain = state(("1", "a"), ("2", "b"))
    for ours, kinds in ((state(("2", "b"), ("1", "a")), []), (state(("1", "a"), ("17", "b")), ["gaps"]),
                        (state(("1", "a"), ("1", "b")), ["rows"]), (state(("1", "a"), (None, "b")), ["rows"]),
                        (state(("1", "a"), ("17", "c")), ["rows"]), (state(("1", "a")), ["rows"]),
                        (state(("1", "a"), ("2", "b"), schema="CREATE UNLOGGED TABLE t"), ["schema"]),
                        (State({}, {}), ["schema"])):
        assert [found.kind for found in compare.states(plain, ours, "here")] == kinds, ours
    for copy, kinds in ((plain, []), (state(("2", "a"), ("1", "b")), ["rows"])):
        assert [found.kind for found in compare.renumbered(plain.tables, copy.tables, "here")] == kinds, copy


def nothing_wrong_can_be_accepted(test):
    entry = lists.Accepted(**REFUSAL)
    for change in (*({"kind": kind, "sqlstate": "", "message": ""} for kind in compare.KINDS if kind not in lists.UNPROMISED),
                   *({"sqlstate": state} for state in ("XX000", "XX001", "08006", "57P01", "57014", "23505", "40001", "", "0A")),
                   *({"message": pattern} for pattern in ("", ".*", "cannot have an index|.", "(cannot have an index)?")),
                   {"kind": "order"}, {"reason": " "}, {"setups": []}, {"setups": ["shard"]}, {"page": PAGE},
                   {"page": f"{PAGE}#none"}, {"page": "tap/twin/README.md#rules"}):
        assert raises(lists.BadEntry, lists.Accepted, **REFUSAL | change), change
    said = "0A000 t cannot have an exclusion constraint"
    assert [kind for kind in compare.KINDS if entry.covers(Difference(kind, "", "", said))] == ["error"]
    assert not entry.covers(Difference("error", "", "", said.replace("0A000", "55000")))
    reasoned = lists.Accepted(**REFUSAL, detail="^It spans chunks")
    assert [reasoned.covers(Difference("error", "", "", said, detail)) for detail in ("It spans chunks.", "")] == [True, False]
    known = lists.load()
    for detail, accepted in (("The table has been distributed or rewritten since.", True), ("One of its chunks has come", False)):
        too_old = Difference("error", "", "", "40001 the snapshot is too old for a distributed table", detail)
        assert known.accepts(too_old) == accepted
    assert {kind for kind in compare.KINDS if known.accepts(Difference(kind, "", "", said))} <= {"error", *lists.UNPROMISED}
    assert not lists.Lists([entry], []).of("sites").accepts(Difference("error", "", "", said))


def open_faults_are_narrow(test):
    known = lists.Lists([], [lists.OpenFault(**FAULT)])
    for change in ({"subject": ""}, {"subject": "SELECT.*"}, {"cause": "."}, {"cause": "^CREATE SCHEMA"}, {"script": ""},
                   {"script": "SELECT 1;\n" * 13}, {"area": "nobody"}, {"kind": "order"}):
        assert raises(lists.BadEntry, lists.OpenFault, **FAULT | change), change
    assert known.open_fault(Difference("result", "SELECT lastval()", "", ""))
    assert not known.open_fault(Difference("crash", "SELECT lastval()", "", ""))
    assert not known.open_fault(Difference("result", "SELECT 1", "", ""))
    assert not known.of("splitting").open_fault(Difference("result", "SELECT lastval()", "", ""))
    folder = test.directory()
    (folder / "open.toml").write_text("")
    for text in ('[[accepted]]\nkind = "rows"', '[[acepted]]\nkind = "order"', "no TOML"):
        (folder / "accepted.toml").write_text(text)
        assert raises(lists.BadEntry, lists.load, folder), text


def a_script_survives_as_text(test):
    steps = [Step("CREATE TABLE \"a;b\" (\"--\" text DEFAULT '\n\\.\n')"), Step(event="kill"), Step("TABLE t", 3, prepared=True),
             Step("COPY t FROM STDIN", 3, data="1\t\\N\n2\tit's\n"), Step("SELECT /*+ PARALLEL(2) */ $$;$$", unchecked=True),
             Step(session=2, event="reconnect")]
    assert script.parse(script.render(steps)) == steps
    assert script.parse("\\d t\nSELECT 1 \\gset\n\\c\n-- end") == [Step("SELECT 1"), Step(event="reconnect")]
    assert raises(ValueError, script.parse, "-- @event flood\n")


def specs_and_folders_become_scripts(test):
    spec = """# step x { no }
              setup { CREATE TABLE t (a int[] DEFAULT '{}'); }
              teardown { DROP TABLE t; }
              session one
              setup { BEGIN; }
              step a { A }
              step "b" { B }
              session two
              step c { C }
           """

    def orders(text):
        return ["".join(step.sql for step in steps[2:]) for steps in files.permutations(text)]
    assert orders(spec) == ["ABC", "ACB", "CAB"] and orders(spec + 'permutation c(*) "a"') == ["CA"]
    assert [step.session for step in files.permutations(spec)[0]] == [1, 3, 3, 3, 5]
    folder = test.directory()
    assert raises(ValueError, files.scripts, folder)
    for number in (10, 9):
        (folder / f"V{number}.sql").write_text(f"SELECT {number};")
    assert [str(step) for step in files.scripts(folder)[0][1]] == ["SELECT 9", "@event reconnect", "SELECT 10"]


def shrinking_leaves_what_the_failure_needs(test):
    steps = [Step(f"{'SELECT' if number % 3 else 'CREATE'} {number}") for number in range(90)]
    needed, pair = {steps[3], steps[40], steps[89]}, {steps[60], steps[63]}

    def fails(candidate):  # the pair is like BEGIN and COMMIT
        return needed <= set(candidate) and len(pair & set(candidate)) != 1
    assert shrink(steps, fails, 600) == [steps[3], steps[40], steps[89]]
    assert shrink(steps, lambda candidate: False, 600) == steps
    assert shrink(steps, fails, 0) == steps


def names_come_from_our_own_sql(test):
    every, building = names.harvest()
    assert "chunk" in every and 100 < len(building) < len(every) and "system" not in every
    for kind, has_ours in (("ours", True), ("awkward", False)):
        source = names.Names(random.Random(1), kind)
        assert any(source.new(number % 2 == 0).strip('"') in every for number in range(20)) == has_ours


main(each_difference_of_an_answer_has_its_kind, gaps_hide_no_other_difference, nothing_wrong_can_be_accepted,
     open_faults_are_narrow, a_script_survives_as_text, specs_and_folders_become_scripts,
     shrinking_leaves_what_the_failure_needs, names_come_from_our_own_sql)
