"""Classifies the differences in PostgreSQL's own tests, and keeps the lists in regress/postgresql."""
import collections
import dataclasses
import difflib
import re

from .. import ROOT, lists, psql

LISTS = ROOT / "regress" / "postgresql"
REFUSALS = [entry.message for entry in lists.load().of("instances").accepted if entry.kind == "refusal"]
IGNORED_PARAMETER = re.compile(r"^.*WARNING: +storage parameter .* has no effect on fusion .*\n(HINT: .*\n?)?", re.M)
KINDS = ("refused", "plan", "order", "listed")
COLUMNS = ("file", "fusion", "steps", "lost", *KINDS)
KEY_LENGTH = 110


@dataclasses.dataclass
class Difference:
    """`step` is a statement, or the lines that differ in a permutation of an isolation spec."""
    step: str
    heap: str
    fusion: str

    def key(self) -> str:
        return self.step[:KEY_LENGTH].rstrip()

    def kind(self) -> str:
        if is_refused(self.fusion):
            return "refused"
        if errors(self.heap) != errors(self.fusion):
            return "listed"
        if re.match(r"explain\b|select .*\b\w*explain\w*\(", self.step, re.I):
            return "plan"
        is_query = re.match(r"select|table|with|update|delete|insert|copy|execute", self.step, re.I)
        same_rows = sorted(comparable(self.heap)) == sorted(comparable(self.fusion))
        return "order" if is_query and same_rows and not psql.is_ordered(self.step) else "listed"

    def shown(self, heading: str) -> str:
        lines = difflib.unified_diff(self.heap.splitlines(), self.fusion.splitlines(), n=0, lineterm="")
        return "\n    ".join([heading, *list(lines)[3:13]])


@dataclasses.dataclass
class Result:
    """Of one file. `fusion`: whether it writes, only reads or does not use fusion tables. `lost`: steps that test nothing,
    since they fail on both sides with an error that PostgreSQL's expected output lacks, or since their spec ended early."""
    file: str
    fusion: str
    steps: int
    lost: int
    differences: list[Difference]

    def row(self) -> list[str]:
        kinds = collections.Counter(difference.kind() for difference in self.differences)
        return [self.file, self.fusion, *map(str, (self.steps, self.lost, *(kinds[kind] for kind in KINDS)))]

    def fits(self, listed_row: list[str]) -> bool:
        """Minor releases add tests. A file with another number of steps may have fewer differences of each kind."""
        ours, theirs = (dict(zip(COLUMNS, row)) for row in (self.row(), listed_row))
        if not theirs or ours["steps"] == theirs["steps"]:
            return ours == theirs
        return ours["fusion"] == theirs["fusion"] and all(int(ours[kind]) <= int(theirs[kind]) for kind in KINDS)


def comparable(output: str) -> list[str]:
    """Without the name of our index access method, and so without the widths of the lines that hold it.
    Also without the warning about storage parameters that have no effect."""
    output = IGNORED_PARAMETER.sub("", output)
    return [re.sub(r"-{2,}", "--", "".join(line.split())) for line in output.replace("fusion_btree", "btree").splitlines()]


def errors(output: str) -> list[str]:
    return re.findall(r"ERROR: .*", output)


def is_refused(output: str) -> bool:
    """By an entry of accepted.toml. These outputs have no SQLSTATEs."""
    return any(re.search(pattern, message) for message in re.findall(r"ERROR: +(.*)", output) for pattern in REFUSALS)


def differences_of_spec(expected: str, got: str) -> list[Difference]:
    """One for each run of differing lines in each permutation that ran; one for a whole permutation that meets a refusal."""
    found = []
    ours, theirs = (re.split(r"(?=^starting permutation)", text, flags=re.M) for text in (got, expected))
    for fusion, heap in zip(ours, theirs):
        if is_refused(fusion):
            found.append(Difference(heap.partition("\n")[0], heap, fusion))
            continue
        for what, first, last, start, end in difflib.SequenceMatcher(None, comparable(heap), comparable(fusion)).get_opcodes():
            if what != "equal":
                wanted, seen = " ".join(heap.splitlines()[first:last]), " ".join(fusion.splitlines()[start:end])
                found.append(Difference(" ".join(f"-{wanted[:50]} +{seen}".split()), heap, fusion))
    return found


def read(name: str) -> list[list[str]]:
    return [line.split("\t") for line in (LISTS / name).read_text(encoding="utf-8").splitlines()[1:]]


def write(name: str, rows: list[list[str]]) -> None:
    (LISTS / name).write_text("".join("\t".join(row) + "\n" for row in rows), encoding="utf-8", errors="replace")


def listed(suite: str, results: list[Result]) -> dict[tuple[str, str], Difference]:
    return {(f"{suite}/{result.file}", difference.key()): difference
            for result in results for difference in result.differences if difference.kind() == "listed"}


def update(suite: str, results: list[Result]) -> None:
    """Causes are kept, and never made up."""
    write(f"{suite}.tsv", [list(COLUMNS), *(result.row() for result in results)])
    known = read("differences.tsv")
    causes = {(file, step): cause for file, cause, step in known}
    rows = [row for row in known if not row[0].startswith(f"{suite}/")]
    rows += [[file, causes.get((file, step), ""), step] for file, step in listed(suite, results)]
    write("differences.tsv", [["file", "cause", "step"], *sorted(rows, key=lambda row: row[0])])


def complaints(suite: str, results: list[Result]) -> list[str]:
    """What is not as the lists say."""
    rows = {row[0]: row for row in read(f"{suite}.tsv")}
    causes = {(file, step): cause for file, cause, step in read("differences.tsv")}
    found = [f"{suite}/{result.file}: {' '.join(result.row()[1:])}; in the list: {' '.join(rows.get(result.file, [])[1:])}"
             for result in results if not result.fits(rows.get(result.file, []))]
    for (file, step), difference in listed(suite, results).items():
        if not causes.get((file, step)):
            found.append(difference.shown(f"{file}: no cause is listed: {step}"))
    return found


def figures(suite: str, results: list[Result]) -> str:
    using = [result for result in results if result.fusion != "none"]
    kinds = [[difference.kind() for difference in result.differences] for result in using]
    total = collections.Counter(difference.kind() for result in results for difference in result.differences)
    return (f"{suite}: {len(using)} of {len(results)} files use fusion tables, "
            f"{sum(result.fusion == 'writes' for result in using)} write them. Of the {len(using)}, "
            f"{sum(not found for found in kinds)} have no difference and "
            f"{sum(bool(found) and set(found) <= {'plan', 'order'} for found in kinds)} differ only in plans or row order.\n"
            f"{suite}: {sum(result.steps for result in using)} steps in them; {sum(result.lost for result in using)} lost, "
            + ", ".join(f"{total[kind]} {kind}" for kind in KINDS))
