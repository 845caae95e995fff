#!/usr/bin/env python3
"""record.py OMBAK METRICS: adds the names of a release to the lists in this folder. METRICS is its `docs/reference/metrics.md`.

It adds to `commands.txt` and `metrics.txt`, and writes the keys to `VERSION.toml`. No name is ever taken away. Routes, and the
commands and flags that no help shows, are added by hand.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
EVERYWHERE = ("-h", "--help", "--data-dir=", "--config=")


def printed(*arguments):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("OMBAK_")}
    command = [Path(sys.argv[1]).resolve(), *arguments]
    return subprocess.run(command, env=environment, cwd="/", check=True, stdout=subprocess.PIPE, text=True).stdout


def read(name):
    """The comments of a list, and its other lines."""
    lines = (HERE / name).read_text().splitlines()
    return [line for line in lines if line.startswith("#")], [line for line in lines if not line.startswith("#")]


def write(name, lines):
    (HERE / name).write_text("".join(line + "\n" for line in lines))


def add_command(commands, path):
    text = printed(*path[1:], "-h").split("\nExamples:")[0]
    words = []
    for short, long, value in re.findall(r"^ +(?:(-\w), )?(--[\w-]+)( <)?", text, re.MULTILINE):
        words += [flag + "=" * bool(value) for flag in (short, long) if flag]
    for choices in re.findall(r"\[possible values: (.*?)\]", text):
        words += ["=" + choice for choice in choices.split(", ")]
    known = commands.setdefault(path, [])
    known += [word for word in dict.fromkeys(words) if word not in known and (len(path) == 1 or word not in EVERYWHERE)]
    if re.search(r"^Usage: .*<COMMAND>", text, re.MULTILINE):
        for name in re.findall(r"^  ([a-z][\w-]*)  ", text, re.MULTILINE):
            if name != "help":
                add_command(commands, (*path, name))


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    comments, lines = read("commands.txt")
    commands = {}
    for words in map(str.split, lines):
        path = tuple(word for word in words if word[0] not in "-=")
        commands[path] = words[len(path) :]
    add_command(commands, ("ombak",))
    write("commands.txt", comments + [" ".join([*path, *commands[path]]) for path in sorted(commands)])

    comments, lines = read("metrics.txt")
    rows = re.findall(r"^\| `(\w+)` \| (counter|gauge|histogram) \|.*?\|(.*?)\|", Path(sys.argv[2]).read_text(), re.MULTILINE)
    metrics = [" ".join([name, kind, *re.findall(r"\w+", labels)]) for name, kind, labels in rows]
    write("metrics.txt", comments + sorted({*lines, *metrics}))

    keys = [line for line in printed("config", "show").splitlines() if line and not line.startswith("#")]
    write(printed("--version").split()[1] + ".toml", ["# Every key of this release, with its default.", *keys])


if __name__ == "__main__":
    main()
