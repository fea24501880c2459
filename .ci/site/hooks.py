"""MkDocs hooks that make a self-contained site from Markdown that is written to be read in the repository."""

import ast
import os
import re
import subprocess
import textwrap
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
DOCS = ROOT / "docs"
GENERATED = ROOT / ".cache/site"
# Pages for contributors that are kept beside their code.
BESIDE_CODE = ("testenv/testing.md", "testenv/durability.md", "testenv/bench/benchmarks.md", "clients/libraries.md")
# The READMEs of the packages link to the manual in this form, because registries show them too.
HOSTED = "](https://github.com/holdfast-mq/holdfast/blob/main/"
# Matches code, to skip it, or else the path of a relative link.
LINK = re.compile(r"(`+).+?\1|(?<=\]\()(?P<path>[^\s():#]+)(?=[#)])", re.DOTALL)
# In the output of go doc, a declaration starts in the first column, and its further lines with a tab or a closing bracket.
GO_DECLARATION = re.compile(r"^((?:\Apackage|const|var|func|type) .*(?:\n+[\t})].*)*)", re.MULTILINE)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Adds the API references, and a page for each file or directory of the repository that a page links to."""
    pending = [ROOT / "README.md", ROOT / "CHANGELOG.md", *(DOCS / page.src_uri for page in files.documentation_pages())]
    pages: dict[str, str] = {}
    while pending:
        path = pending.pop()
        if site_path(path) not in pages:
            pages[site_path(path)] = rewrite_links(path, pending)
    pages |= {str(path.relative_to(GENERATED)): path.read_text() for path in GENERATED.glob("api/**/*.md")}
    pages |= {"api/python.md": python_reference(), "site.css": (HERE / "site.css").read_text()}
    pages |= {"api/go.md": go_reference("Go", "clients/go"), "api/go-otel.md": go_reference("Go tracing", "clients/go/otel")}
    for name, text in pages.items():
        if original := files.get_file_from_path(name):
            files.remove(original)
        files.append(File.generated(config, name, content=text))
    config.nav = [
        {"Home": ["README.md", {"Overview": "source/README.md"}, "examples/README.md", "source/CHANGELOG.md"]},
        *({name.title(): section_pages(name)} for name in ("guide", "operations", "reference")),
        {"API": ["api/go.md", "api/go-otel.md", "api/typescript/README.md", "api/python.md"]},
        {"Contributing": section_pages("contributing") + [f"source/{page}" for page in BESIDE_CODE]},
    ]
    return files


def python_reference() -> str:
    """Returns python.md with the public names that its modules leave out of `__all__`, which mkdocstrings would hide."""

    def add_names(match: re.Match[str]) -> str:
        return match[0] + "".join(
            f"\n\n::: {match[1]}.{name}\n    options: {{heading_level: 3, show_root_full_path: false}}"
            for name in unlisted_names(match[1])
        )

    return re.sub(r"(?m)^::: (\S+)$", add_names, (HERE / "python.md").read_text())


def unlisted_names(module: str) -> list[str]:
    """Returns the public definitions and the re-exports (`import X as X`) that a module's `__all__` lacks, if it has one."""
    path = ROOT / "clients/python/src" / module.replace(".", "/")
    source = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
    names: set[str] = set()
    listed: list[str] | None = None
    for node in ast.parse(source.read_text()).body:
        if isinstance(node, ast.ImportFrom):
            names |= {alias.name for alias in node.names if alias.asname == alias.name}
        elif isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            names.add(node.name)
        elif isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            listed = ast.literal_eval(node.value)
    if listed is None:
        return []
    return sorted(name for name in names.difference(listed) if not name.startswith("_"))


def go_reference(title: str, package: str) -> str:
    """Returns the output of go doc as Markdown, with a heading for each type and function."""
    text = subprocess.check_output(["go", "doc", "-all", "."], cwd=ROOT / package, text=True)
    text = re.sub(r"(?m)^(CONSTANTS|VARIABLES|FUNCTIONS|TYPES)$", "", text)
    _, *parts = GO_DECLARATION.split(text)
    page = [f"# {title}"]
    for code, comment in zip(parts[::2], parts[1::2], strict=True):
        if name := re.match(r"(?:type|func) (?:\(\w* ?\*?\b(\w+).*?\) )?(\w+)", code):
            page.append(f"## {name[1]}.{name[2]}" if name[1] else f"## {name[2]}")
        page += [f"```go\n{code}\n```", textwrap.dedent(comment).replace("\n# ", "\n## ")]
    return "\n\n".join(page)


def section_pages(name: str) -> list[str]:
    """Returns the pages of a directory in the order in which its index names them."""
    index = DOCS / name / "README.md"
    order = ["README.md", *re.findall(r"[\w-]+\.md", (index if index.exists() else DOCS / "README.md").read_text())]
    present = sorted(path.name for path in (DOCS / name).glob("*.md"))
    return [f"{name}/{page}" for page in dict.fromkeys(order + present) if page in present]


def site_path(path: Path) -> str:
    if path.is_relative_to(DOCS) and path.suffix in (".md", ".png", ".svg"):
        return str(path.relative_to(DOCS))
    if path.suffix == ".svg":
        return f"source/{path.relative_to(ROOT)}"
    # MkDocs excludes names that begin with a dot.
    return f"source/{path.relative_to(ROOT)}".replace("/.", "/").removesuffix(".md") + ".md"


def rewrite_links(path: Path, pending: list[Path]) -> str:
    """Returns the page of path with links that work in the site, and appends their targets to pending."""

    def rewrite(match: re.Match[str]) -> str:
        if not match["path"] or not (target := (path.parent / match["path"]).resolve()).exists():
            return match[0]  # MkDocs reports a missing target
        if site_path(target).endswith(".md") or not target.is_relative_to(DOCS):
            pending.append(target)
        return os.path.relpath(site_path(target), Path(site_path(path)).parent)

    return LINK.sub(rewrite, as_markdown(path))


def as_markdown(path: Path) -> str:
    if path.suffix in (".md", ".svg"):
        return path.read_text().replace(HOSTED, f"]({os.path.relpath(ROOT, path.parent)}/")
    head = f"---\nsearch:\n  exclude: true\n---\n# `{path.relative_to(ROOT)}`\n\n"
    if path.is_file():
        return f"{head}`````{path.suffix[1:]}\n{path.read_text()}\n`````\n"
    names = subprocess.check_output(["git", "ls-files"], cwd=path, text=True).splitlines()
    if path.is_relative_to(DOCS):
        return head + "".join(f"* [`{name}`]({path.name}/{name})\n" for name in names)
    return head + "".join(f"* `{name}`\n" for name in names)
