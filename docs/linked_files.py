"""An mdBook preprocessor that keeps links to files outside docs/ working.

Pages link to examples and to files such as CHANGELOG.md by relative paths, which work in a clone. A built book contains
only docs/, so this adds each linked file to an appendix and points the links there.
"""

import json
import os
import re
import sys
from pathlib import Path

# The path of an inline link, or of the definition of a label.
LINK = re.compile(r"(\]\(|^\[[^\]]+\]: )([^)#:\s]+)(?=[)#\n])", re.MULTILINE)
LANGUAGES = {".rs": "rust", ".sql": "sql", ".toml": "toml"}


def relative(path, directory):
    return Path(os.path.relpath(path, directory)).as_posix()


def new_chapter(name, path, content):
    return {"name": name, "path": path, "content": content, "sub_items": [], "parent_names": []}


def chapters(items):
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


class Appendix:
    """The files outside docs/ that the book links to."""

    def __init__(self, root):
        self.root = root
        self.docs = root / "docs"
        self.chapters = {}

    def rewrite_links(self, chapter, directory):
        """Rewrites the links of a chapter, which are relative to `directory`."""

        def rewrite(link):
            target = (directory / link[2]).resolve()
            if not target.is_relative_to(self.docs):
                target = self.docs / self.add(target)["path"]
            path = relative(target, (self.docs / chapter["path"]).parent)
            return link[1] + path

        chapter["content"] = LINK.sub(rewrite, chapter["content"])

    def add(self, source):
        """Returns the chapter that shows a file or directory."""
        name = source.relative_to(self.root).as_posix()
        if name in self.chapters:
            return self.chapters[name]

        # Register the chapter before following its links, because they may lead back to it.
        chapter = new_chapter(name, f"repository/{name.removesuffix('.md')}.md", f"# {name}\n\n")
        self.chapters[name] = chapter
        if source.is_dir():
            chapter["content"] += "".join(f"- `{entry.name}`\n" for entry in sorted(source.iterdir()))
        elif source.suffix == ".md":
            chapter["content"] = source.read_text("utf-8")
            self.rewrite_links(chapter, source.parent)
        else:
            language = LANGUAGES.get(source.suffix, "text")
            chapter["content"] += f"`````{language}\n{source.read_text('utf-8')}`````\n"
        return chapter


def main():
    # mdBook first asks whether a renderer is supported. Exit status 0 means yes.
    if sys.argv[1:2] == ["supports"]:
        return

    context, book = json.load(sys.stdin.buffer)
    appendix = Appendix(Path(context["root"]).resolve())
    for chapter in chapters(book["items"]):
        appendix.rewrite_links(chapter, (appendix.docs / chapter["path"]).parent)

    index = new_chapter("Linked files", "linked-files.md", "# Linked files\n\n")
    # mdBook folds only numbered chapters.
    index["number"] = [1 + max(chapter["number"][0] for chapter in chapters(book["items"]) if chapter["number"])]
    for number, (name, chapter) in enumerate(sorted(appendix.chapters.items()), 1):
        chapter["number"] = index["number"] + [number]
        index["content"] += f"- [{name}]({chapter['path']})\n"
        index["sub_items"].append({"Chapter": chapter})
    book["items"].append({"Chapter": index})
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
