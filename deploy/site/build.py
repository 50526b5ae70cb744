"""Builds the manual as a static site with search and llms.txt.

Usage, from the top of the source tree: build.py TOOLS OUTPUT
TOOLS is the directory that `deploy/scripts/setup.sh mkdocs` fills.

The site has the repository's layout, so a path in an error message, such as
docs/operate/backup.md, is also a path of the site. Each page is there as HTML and as Markdown.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
HOME = Path("README.md")
CHINESE = Path("README.zh-CN.md")
PARTS = [Path("docs", name, "README.md") for name in ("start", "guides", "operate", "reference", "develop")]
IMAGES = {".png", ".svg"}
# A search prefers the pages of tasks and of errors to the long generated lists.
SEARCH_BOOST = {"docs/start": 2, "docs/guides": 2, "docs/operate": 2, "docs/reference/errors.md": 3}

CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|\]\((?P<path>[\w./-]+)(?P<anchor>#[^)]*)?\)", re.MULTILINE | re.DOTALL)
INDEX_ENTRY = re.compile(r"(?:-|\d+\.) \[(?P<title>[^\]]+)\]\((?P<path>[\w./-]+)\)")


@dataclass
class Section:
    """A heading of a part's index, with the titles and paths of its pages."""

    title: str
    pages: dict[str, Path]


def read(page: Path) -> str:
    return page.read_text(encoding="utf-8")


def resolve(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / link))


def title(page: Path) -> str:
    return next(line[2:] for line in read(page).splitlines() if line.startswith("# "))


def summary(page: Path) -> str:
    """Returns the first sentence below a page's title, without its links."""
    paragraphs = read(page).partition(f"# {title(page)}\n")[2].strip().split("\n\n")
    if paragraphs[0].startswith(("#", "|", "`" * 3, "- ")):
        return ""
    text = re.sub(r"\[([^\]]+)\]\([^)]+\)", r"\1", " ".join(paragraphs[0].split()))
    return re.split(r"(?<=\.) ", text)[0].rstrip(":")


def sections(index: Path) -> list[Section]:
    """Reads a part's index. Pages above the first heading are in a section without a title."""
    found = [Section("", {})]
    for line in read(index).splitlines():
        if line.startswith("## "):
            found.append(Section(line[3:], {}))
        elif entry := INDEX_ENTRY.match(line):
            found[-1].pages[entry["title"]] = resolve(index, entry["path"])
    return [section for section in found if section.pages]


def navigation() -> list[object]:
    tabs: list[object] = [{"Home": str(HOME)}]
    for index in PARTS:
        entries: list[object] = [str(index)]
        for section in sections(index):
            pages = [{name: str(page)} for name, page in section.pages.items()]
            entries += [{section.title: pages}] if section.title else pages
        tabs.append({title(index): entries})
    return [*tabs, {"中文 (Chinese)": str(CHINESE)}]


def llms_txt() -> str:
    lines = [f"# {title(HOME)}", "", f"> {summary(HOME)}", "", f"Begin with the [overview]({HOME})."]
    for index in PARTS:
        # The format reserves this heading for pages that a reader can leave out.
        heading = "Optional" if index.parent.name == "develop" else title(index)
        lines += ["", f"## {heading}", ""]
        for section in sections(index):
            lines += [f"- [{name}]({page}): {summary(page)}".rstrip(": ") for name, page in section.pages.items()]
    return "\n".join(lines) + "\n"


def write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def copy_page(page: Path, stage: Path) -> list[Path]:
    """Copies a page and the files that it links to. Returns the pages that it links to."""
    linked: list[Path] = []

    def copy_target(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = resolve(page, match["path"])
        if not target.is_file() or target.parts[0] == "..":
            sys.exit(f"{page}: the link {match['path']} leads to no file of the repository; link to a page or a file")
        if target.suffix == ".md":
            linked.append(target)
            return match[0]
        # A browser would download a source file instead of showing it.
        suffix = "" if target.suffix in IMAGES else ".txt"
        write(stage / f"{target}{suffix}", target.read_bytes())
        return f"]({match['path']}{suffix})"

    write(stage / page, CODE_OR_LINK.sub(copy_target, read(page)).encode())
    return linked


def copy_manual(stage: Path) -> set[Path]:
    """Copies everything that can be reached from the README, and returns the pages."""
    copied: set[Path] = set()
    waiting = {HOME}
    while waiting:
        page = waiting.pop()
        copied.add(page)
        waiting |= set(copy_page(page, stage)) - copied
    return copied


def for_mkdocs(page: Path, text: str) -> str:
    # In a table, GitHub needs a backslash before a bar in code. MkDocs would show that backslash.
    lines = [re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), line) if line.startswith("|") else line for line in text.splitlines()]
    boost = SEARCH_BOOST.get(str(page)) or SEARCH_BOOST.get(str(page.parent), 1)
    return f"---\nsearch: {{boost: {boost}}}\n---\n" + "\n".join(lines) + "\n"


def build(tools: Path, output: Path, work: Path) -> None:
    stage, site = work / "pages", work / "site"
    markdown = {page: read(stage / page) for page in copy_manual(stage)}
    for page, text in markdown.items():
        write(stage / page, for_mkdocs(page, text).encode())
    shutil.copy(HERE / "site.css", stage)
    shutil.copy(HERE / "search.js", stage)
    shim = tools / "node_modules/iframe-worker"
    shutil.copy(shim / "shim/index.js", stage / "iframe-worker.js")
    shutil.copy(shim / "LICENSE", stage / "iframe-worker.LICENSE.txt")

    config = {"INHERIT": str(HERE / "mkdocs.yml"), "docs_dir": str(stage), "site_dir": str(site), "nav": navigation()}
    write(work / "mkdocs.yml", json.dumps(config).encode())
    # With --quiet, MkDocs would not count its warnings, and a broken link would pass.
    result = subprocess.run([tools / "bin/mkdocs", "build", "--config-file", work / "mkdocs.yml"], capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(result.stdout + result.stderr)

    for page, text in markdown.items():
        write(site / page, text.encode())
    write(site / "llms.txt", llms_txt().encode())
    shutil.copytree(site, output)
    print(f"{len(markdown)} pages; open {output / 'index.html'}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        build(Path(sys.argv[1]), Path(sys.argv[2]), Path(directory))
