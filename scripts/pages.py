"""Markdown pages as GitHub reads them: their HTML, their headings, and where their links lead."""
import collections
import functools
import os
import pathlib
import re
from collections.abc import Iterator
from typing import NamedTuple

from markdown_it import MarkdownIt
from markdown_it.token import Token

PARSER = MarkdownIt("commonmark").enable("table")


class Heading(NamedTuple):
    level: int
    title: str
    anchor: str


class Link(NamedTuple):
    line: int
    token: Token
    attribute: str  # of the token; it has the address
    path: pathlib.Path
    anchor: str


class Page:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.tokens = PARSER.parse(path.read_text(encoding="utf-8"))
        self.headings: list[Heading] = []
        seen: collections.Counter[str] = collections.Counter()
        for opening, inline in zip(self.tokens, self.tokens[1:]):
            if opening.type == "heading_open":
                title = "".join(child.content for child in inline.children or ())
                slug = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
                anchor = f"{slug}-{seen[slug]}" if seen[slug] else slug
                seen[slug] += 1
                opening.attrSet("id", anchor)
                self.headings.append(Heading(int(opening.tag[1]), title, anchor))
        self.links = list(self._local_links())

    def _local_links(self) -> Iterator[Link]:
        line = 1
        for block in self.tokens:
            line = block.map[0] + 1 if block.map else line
            for token in block.children or ():
                line += token.type == "softbreak"
                attribute = "src" if token.type == "image" else "href"
                address = str(token.attrGet(attribute) or "")
                if address and not re.match(r"[a-z]+:", address):
                    name, _, anchor = address.partition("#")
                    path = pathlib.Path(os.path.normpath(self.path.parent / name)) if name else self.path
                    yield Link(line, token, attribute, path, anchor)

    def broken_links(self) -> Iterator[tuple[int, str]]:
        """(line, message)"""
        for link in self.links:
            address = link.token.attrGet(link.attribute)
            if not link.path.exists():
                yield link.line, f"link to {address}, which does not exist"
            elif link.anchor and link.path.suffix == ".md":
                if all(heading.anchor != link.anchor for heading in load(link.path).headings):
                    yield link.line, f"link to {address}, but the page has no such heading"

    def html(self) -> str:
        return PARSER.renderer.render(self.tokens, PARSER.options, {})


@functools.cache
def load(path: pathlib.Path) -> Page:
    return Page(path)
