"""Splits and rewrites psql scripts."""
import re
from collections.abc import Iterable

from pgquorum_tap.sql_tokens import TOKEN

INLINE_DATA = re.compile(r"\bcopy\b[^;]*\bfrom\s+stdin\b", re.I)
END_OF_DATA = re.compile(r"^\\\.\n", re.M)
TEMPORARY_TABLE = re.compile(
    r"\b(?P<verb>create|into)\s+(?:local\s+|global\s+)?temp(?:orary)?\s+"
    r"(?P<rest>table\s+(?:if\s+not\s+exists\s+)?(?P<name>\w+)\b(?!\.))", re.I)
NAME = r'("(?:[^"]|"")*"|\w+)'
NAMES_A_QUERY = re.compile(rf"(?:declare|prepare)\s+{NAME}", re.I)
USES_A_QUERY = re.compile(rf"execute\s+{NAME}|fetch\b.*?\s{NAME}\Z", re.I | re.S)
MARK = re.compile(r"@@statement (\d+)\n")


def split(script: str) -> list[str]:
    """Pieces of whole lines, each ending with a statement or a psql command."""
    pieces, start, at, depth, complete = [], 0, 0, 0, False
    while token := TOKEN.search(script, at):
        text, at = token.group(), token.end()
        if text == "\n":
            if complete:
                piece, at = _with_inline_data(script, script[start:at], at)
                pieces.append(piece)
                start, depth, complete = at, 0, False
        elif not token.group("comment"):
            depth += {"(": 1, ")": -1}.get(text, 0)
            complete = bool(token.group("meta")) or (text == ";" and depth <= 0)
    return pieces + [script[start:]] if start < len(script) else pieces


def _with_inline_data(script: str, piece: str, at: int) -> tuple[str, int]:
    """A COPY that is meant to fail may have no data. It gets an end marker, or psql would skip to that of a later one."""
    for _ in INLINE_DATA.findall(summary(piece)):
        end = END_OF_DATA.search(script, at)
        if end and not INLINE_DATA.search(script, at, end.start()):
            piece, at = piece + script[at:end.end()], end.end()
        else:
            piece += "\\.\n"
    return piece, at


def summary(piece: str) -> str:
    """On one line, without comments."""
    return " ".join(TOKEN.sub(lambda token: "" if token.group("comment") else token.group(), piece).split())


def parts(piece: str) -> tuple[str, str, str]:
    """The SQL of a piece without its last semicolon, its inline data, and the name of its psql command."""
    start, end, command = None, 0, ""
    for token in TOKEN.finditer(piece):
        if token.group("meta"):
            command = token.group().split()[0]
            break
        if token.group() == ";" and INLINE_DATA.search(summary(sql := piece[start:end])):
            return sql, piece[token.end():].partition("\n")[2].removesuffix("\\.\n"), ""
        if not token.group("comment") and token.group() not in ("\n", ";"):
            start, end = token.start() if start is None else start, token.end()
    return piece[start:end].replace("\\;", ";"), "", command


def is_ordered(sql: str) -> bool:
    """Its outermost query has ORDER BY."""
    words = [token.group() for token in TOKEN.finditer(summary(sql).lower())]
    top = int(words[:2] == ["copy", "("] or (words[:1], words[-1:]) == (["("], [")"]))
    depth, outermost = 0, []
    for word in words:
        depth += {"(": 1, ")": -1}.get(word, 0)
        if depth <= top:
            outermost.append(word)
    return ("order", "by") in zip(outermost, outermost[1:])


class NamedQueries:
    """The cursors and prepared statements of a session."""

    def __init__(self) -> None:
        self._queries: dict[str, str] = {}

    def query_of(self, sql: str) -> str:
        """Takes each statement. For FETCH and EXECUTE it gives the one that has defined their rows."""
        if named := NAMES_A_QUERY.match(sql):
            self._queries[named[1].lower()] = sql
        used = USES_A_QUERY.match(sql)
        return self._queries.get((used[1] or used[2]).lower(), sql) if used else sql


def make_permanent(pieces: list[str], taken: set[str]) -> tuple[list[str], set[str]]:
    """Temporary tables become permanent ones, unless they have ON COMMIT or would hide a relation in `taken`. Also returns
    their names."""
    names = set()

    def replace(match: re.Match[str]) -> str:
        name = match.group("name").lower()
        if name in taken:
            return match.group()
        names.add(name)
        return f"{match.group('verb')} {match.group('rest')}"

    return [piece if re.search(r"\bon\s+commit\b", piece, re.I) else TEMPORARY_TABLE.sub(replace, piece)
            for piece in pieces], names


def failing_instead(piece: str) -> str:
    """What has the effect on a session that the piece has when it is refused."""
    if re.match(r"prepare\s+transaction\b", summary(piece), re.I):
        return "ROLLBACK;\n"
    return "DO $$BEGIN RAISE 'refused on fusion tables'; END$$;\n"


def marked(pieces: Iterable[str]) -> str:
    """A script whose output says where that of each piece begins."""
    return "".join(f"\\echo @@statement {number}\n{piece}" for number, piece in enumerate(pieces))


def outputs(text: str) -> dict[int, str]:
    """Of a marked script, by the number of the piece. Pieces that psql has skipped are missing."""
    parts = MARK.split(text)
    return dict(zip(map(int, parts[1::2]), parts[2::2]))
