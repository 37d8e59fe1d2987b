"""Reads what the checks need from a Markdown page: code blocks, links and anchors."""

import re
from collections import Counter
from dataclasses import dataclass

FENCED = re.compile(
    r"^(?P<markers>(?:<!-- \w+: \S+ -->\n)*)[ ]*```(?P<language>\w*)[^\n]*\n(?P<code>.*?)^[ ]*```$",
    re.DOTALL | re.MULTILINE,
)


@dataclass(frozen=True)
class Block:
    line: int
    """The number of the first line of code."""
    language: str
    code: str
    markers: dict[str, str]
    """From the comments `<!-- NAME: VALUE -->` directly above the block."""


def line_at(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def blocks(page: str) -> list[Block]:
    return [
        Block(
            line_at(page, found.start("code")),
            found["language"],
            found["code"],
            dict(re.findall(r"<!-- (\w+): (\S+) -->", found["markers"])),
        )
        for found in FENCED.finditer(page)
    ]


def without_blocks(page: str) -> str:
    """Keeps the numbers of the other lines."""
    return FENCED.sub(lambda found: "\n" * found[0].count("\n"), page)


def links(page: str) -> list[tuple[int, str]]:
    """The line and the target of each link and image."""
    text = re.sub(r"`[^`\n]*`", "", without_blocks(page))
    return [(line_at(text, found.start()), found[1]) for found in re.finditer(r"\]\(([^)\s]+)\)", text)]


def quoted(page: str) -> list[tuple[int, str]]:
    """The line and the text of each span in backticks."""
    text = without_blocks(page)
    return [(line_at(text, found.start()), found[1]) for found in re.finditer(r"`([^`]+)`", text)]


def anchors(page: str) -> set[str]:
    """The anchors that a forge gives to the headings. It numbers those that repeat."""
    headings = re.findall(r"^#+ (.+)$", without_blocks(page), re.MULTILINE)
    texts = (re.sub(r"\]\([^)]*\)", "", heading).strip().lower() for heading in headings)
    counts = Counter(re.sub(r"[^\w -]", "", text).replace(" ", "-") for text in texts)
    return {f"{name}-{number}" if number else name for name, count in counts.items() for number in range(count)}
