"""Relative links, images and anchors resolve, in the repository and in the book. Pages for users name no commits."""
import collections
import functools
import html.parser
import re
import subprocess
import urllib.parse

import book
import pytest
from markdown_pages import FENCE, ROOT


@functools.cache
def tracked(*patterns):
    """With the files that are not yet added, and without deleted ones."""
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    listed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if listed.returncode:
        pytest.skip("the tree is no checkout of Git")
    return [ROOT / name for name in listed.stdout.splitlines() if (ROOT / name).is_file()]


@functools.cache
def anchors(page):
    """GitHub and mdBook make the same anchor of a heading, and number its repetitions."""
    titles = re.findall(r"^#+ +(.*?) *$", FENCE.sub("", page.read_text()), re.MULTILINE)
    counts = collections.Counter(re.sub(r"\]\(.*?\)|[^\w -]", "", title.lower()).replace(" ", "-") for title in titles)
    return {f"{anchor}-{index}" if index else anchor for anchor, count in counts.items() for index in range(count)}


def resolves(file, anchor):
    return file.exists() and file.is_relative_to(ROOT) and (not anchor or (file.suffix == ".md" and anchor in anchors(file)))


def place(file, text, position):
    return f"{file.relative_to(ROOT)}:{text.count(chr(10), 0, position) + 1}"


def test_the_links_of_every_page_resolve():
    links = [(page, link) for page in tracked("*.md") for link in book.links(page)]
    broken = [f"{place(page, link.string, link.start())}: {link['target']}" for page, link in links if not resolves(*book.destination(page, link))]
    assert links and not broken, "\n".join(broken)


def test_every_page_is_in_the_summary():
    assert {book.SUMMARY, *book.chapters()} == {*tracked("*.md")}


def test_the_pages_that_other_files_name_exist():
    pattern = r"(^|[^a-z/]|\.\./)docs/[A-Za-z0-9/_-]+\.md(#[a-z0-9-]+)?"
    found = subprocess.run(["git", "grep", "-InoE", pattern], check=False, cwd=ROOT, capture_output=True, text=True)
    named = re.findall(r"^(.*?:\d+):.*?(docs/.*\.md)#?(.*)", found.stdout, re.MULTILINE)
    broken = [f"{where}: {page} {anchor}" for where, page, anchor in named if not resolves(ROOT / page, anchor)]
    assert tracked("*.md") and named and not broken, "\n".join(broken)


def test_user_docs_name_commits_only_in_the_table_of_data_formats():
    commit = re.compile(r"(?<![\w#-])(?=[a-f]*\d)(?=\d*[a-f])[0-9a-f]{7,40}(?![\w-])")
    upgrading = ROOT / "docs/operations/upgrading.md"
    table = re.search(r"^## Data formats\n(?:[^|#].*\n|\n)*((?:\|.*\n)+)", upgrading.read_text(), re.MULTILINE)
    assert commit.search(table[1])

    files = tracked("README.md", "COMPAT.md", "SECURITY.md", "CHANGELOG.md", "docs", "examples", "deploy", ":!docs/development", ":!*.png")
    found = [(file, match) for file in files for match in commit.finditer(file.read_text())]
    named = [f"{place(file, match.string, match.start())}: {match[0]}" for file, match in found
             if file != upgrading or match.start() not in range(*table.span(1))]
    assert not named, "\n".join(named)


class Html(html.parser.HTMLParser):
    def __init__(self, file):
        super().__init__()
        self.ids, self.links = {""}, []
        self.feed(file.read_text())

    def handle_starttag(self, tag, attributes):
        self.ids |= {value for name, value in attributes if name == "id"}
        self.links += [urllib.parse.urlsplit(value) for name, value in attributes if name in ("href", "src") and tag != "base"]


@pytest.mark.wide
def test_the_book_builds_and_its_links_resolve(tmp_path, capfd):
    book.build(tmp_path)
    assert not re.search("WARN|ERROR", log := capfd.readouterr().err), log

    pages, broken = {file.resolve(): Html(file) for file in tmp_path.rglob("*.html")}, []
    for file, page in pages.items():
        for link in (link for link in page.links if not link.scheme):
            target = (file.parent / urllib.parse.unquote(link.path)).resolve() if link.path else file
            if not target.is_file() or (target in pages and link.fragment not in pages[target].ids):
                broken.append(f"{file.relative_to(tmp_path)}: {link.geturl()}")
    assert len(pages) > len(book.chapters()) and not broken, "\n".join(broken)
