"""Copies the pages that docs/SUMMARY.md lists into a source folder for mdBook, and rewrites their links.

Usage: stage.py FOLDER [REPOSITORY_URL]

Pages link to each other and to source files by their paths in the repository. On the site, docs/ is the root, and the
other pages are below project/. Without a repository URL, a link to a source file leads to a copy below source/.
"""

import html
import posixpath
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SUMMARY = "docs/SUMMARY.md"
API_PAGE = "site/api.md"
# mdBook turns index.md into a folder's front page.
RENAMED = {"README.md": "index.md", API_PAGE: "reference/api.md"}
# On the API page, a link to one of these source paths leads to the reference that is generated from it.
REFERENCES = {
    "net/python/palisade": "api/python/palisade.html",
    **{
        f"net/python/palisade/{module}.py": f"api/python/palisade/{module}.html"
        for module in ("aio", "manual", "persistent", "sql", "testing")
    },
    "net/node/src": "api/node/modules/index.html",
    "net/node/src/testing.ts": "api/node/modules/testing.html",
    "net/go": "api/go/palisade.html",
    "net/go/palisadetest": "api/go/palisadetest.html",
    "net/go/palisadeotel": "api/go/palisadeotel.html",
    "net/kubernetes": "api/go/palisadelock.html",
    "net/java/src/main/java": "api/java/palisade/package-summary.html",
    "net/spring/src/main/java": "api/java/spring/palisade/spring/package-summary.html",
    "net/client": "api/rust/palisade_client/index.html",
    "net/fence": "api/rust/palisade_fence/index.html",
    "net/proxy/src/routes": "api/http/index.html",
}
IMAGES = (".svg", ".png", ".jpg", ".gif")
# Code blocks and code spans match first, so that nothing inside them counts as a link.
LINK = re.compile(
    r"^[ >]*(?P<fence>`{3,})[^`\n]*\n.*?^[ >]*(?P=fence)|(?P<ticks>`+).+?(?P=ticks)|\]\((?P<link>[^)\s]+)\)",
    re.MULTILINE | re.DOTALL,
)
PLAIN_PAGE = """<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title} - Palisade</title>
<link rel="stylesheet" href="{style}">
<nav><a href="{home}">Palisade manual</a></nav>
<h1>{title}</h1>
{body}
</html>
"""


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def resolve(page: str, link: str) -> str:
    """Returns the repository path that a link on the page names."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def relative(target: str, page: str) -> str:
    """Returns a link from the page to the target. Both are site paths."""
    return posixpath.relpath(f"/{target}", posixpath.dirname(f"/{page}"))


def site_path(path: str) -> str:
    if path in RENAMED:
        return RENAMED[path]
    return path.removeprefix("docs/") if path.startswith("docs/") else f"project/{path}"


class Stage:
    def __init__(self, folder: Path, repository_url: str) -> None:
        self.folder = folder
        self.repository_url = repository_url
        self.commit = git("rev-parse", "HEAD").strip() if repository_url else ""
        links = (match["link"] for match in LINK.finditer((ROOT / SUMMARY).read_text("utf-8")))
        self.pages = {resolve(SUMMARY, link) for link in links if link}
        self.errors: list[str] = []

    def output(self, path: str) -> Path:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        return self.folder / path

    def copy_page(self, page: str) -> None:
        def rewrite(match: re.Match[str]) -> str:
            return f"]({self.rewrite_link(page, match['link'])})" if match["link"] else match[0]

        text = (ROOT / page).read_text("utf-8")
        self.output(site_path(page)).write_text(LINK.sub(rewrite, text), "utf-8")

    def rewrite_link(self, page: str, link: str) -> str:
        if re.match(r"#|[a-z]+:", link):
            return link
        name, mark, anchor = link.partition("#")
        path = resolve(page, name)
        if path.startswith(("/", "..")) or not (ROOT / path).exists():
            self.errors.append(f"{page} links to {link}, which is not in the repository")
            return link
        if path in self.pages:
            target = site_path(path) + mark + anchor
        elif path == SUMMARY:
            target = "toc.html"
        elif page == API_PAGE and path in REFERENCES:
            target = REFERENCES[path]
        elif path.endswith(IMAGES):
            target = site_path(path)
            shutil.copyfile(ROOT / path, self.output(target))
        elif self.repository_url:
            return f"{self.repository_url}/blob/{self.commit}/{path}{mark}{anchor}"
        else:
            target = self.copy_source(path)
        return relative(target, site_path(page))

    def copy_source(self, path: str) -> str:
        """Writes a page that shows a source file or lists a folder's tracked files. Returns the page's site path."""
        # Many web servers do not serve names that begin with a dot, and mdBook rewrites links that contain ".md".
        page = f"source/{path}.html".replace("/.", "/dot-").replace(".md", "-md")
        if (ROOT / path).is_dir():
            files = git("ls-files", "-z", "--", path).split("\0")[:-1]
            items = (
                f'<li><a href="{relative(self.copy_source(file), page)}">{html.escape(file)}</a></li>'
                for file in files
                if (ROOT / file).is_file()
            )
            body = f"<ul>{''.join(items)}</ul>"
        else:
            body = f"<pre>{html.escape((ROOT / path).read_text('utf-8', 'replace'))}</pre>"
        style, home = relative("plain.css", page), relative("index.html", page)
        text = PLAIN_PAGE.format(title=html.escape(path), style=style, home=home, body=body)
        self.output(page).write_text(text, "utf-8")
        return page


def main(folder: str, repository_url: str = "") -> None:
    stage = Stage(Path(folder), repository_url)
    for page in [SUMMARY, *sorted(stage.pages)]:
        # A missing page is reported as a broken link in the summary.
        if (ROOT / page).exists():
            stage.copy_page(page)
    if stage.errors:
        sys.exit("\n".join(stage.errors))


if __name__ == "__main__":
    main(*sys.argv[1:])
