"""Follows the pages of docs/guides as a reader of one language does, on one new node.

    guides.py python BINARY PACKAGES...     PACKAGES are the directories for PYTHONPATH
    guides.py ts BINARY NODE_MODULES...     the examples must also pass `tsc --strict`

A block of code whose first line is a comment with a file's name is saved as that file. Any other
is run, and must print exactly the next `text` block. The commands of a page's `sh` blocks run in
one shell. Each must succeed and print the `# →` lines after it, in which `…` stands for any text.
"""

import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parents[3] / "docs"
# The tests of the two packages, `documents.rs` and `first_day.rs` run these.
TESTED_ELSEWHERE = {"django", "fastapi", "http", "rust"}
# These commands change nothing, so they are repeated until their output is there.
LOOKING = ("cat ", "grep ", "aqueduct explain ", "aqueduct dead ls ")
OUTPUT = "# → "
END = "<end of a command>"
SOON = 120


@dataclass
class Step:
    command: str
    # A regular expression that the command's output must contain.
    expected: str = ""


@contextmanager
def running(command: list[str], **options: Any) -> Iterator["subprocess.Popen[bytes]"]:
    """Starts a program, and kills it together with its children at the end."""
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, stdin=pipe, stdout=pipe, bufsize=0, start_new_session=True, **options
    ) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def read_until(process: "subprocess.Popen[bytes]", end: str) -> str:
    assert process.stdout
    output = b""
    deadline = time.monotonic() + SOON
    while end.encode() not in output:
        ready, _, _ = select.select([process.stdout], [], [], max(0, deadline - time.monotonic()))
        assert ready, f"the time is up after the output {output!r}"
        part = process.stdout.read(65536)
        assert part, f"the process has ended after the output {output!r}"
        output += part
    return output.decode().partition(end)[0]


def code_blocks(page: Path, ports: dict[str, str]) -> list[tuple[str, str]]:
    """The language and the text of each block, with the test's ports in place of the page's."""
    text = re.sub(rf"\b({'|'.join(ports)})\b", lambda port: ports[port[0]], page.read_text("utf-8"))
    return re.findall(r"^```(\S*)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def shell_steps(block: str, language: str) -> list[Step]:
    if language == "ts":
        block = re.sub(r"python (\w+)\.py", r"node \1.js", block)
    steps: list[Step] = []
    for line in block.replace("\\\n", "").splitlines():
        if line.startswith(OUTPUT):
            parts = line.removeprefix(OUTPUT).split("…")
            steps[-1].expected += "".join(re.escape(part) + ".*" for part in parts)
        elif line:
            steps.append(Step(line))
    return steps


def prepare(blocks: list[tuple[str, str]], language: str, folder: Path) -> list[Step]:
    """Saves the programs of a page in `folder`, and returns what the reader runs."""
    folder.mkdir()
    steps: list[Step] = []
    for index, (kind, code) in enumerate(blocks):
        named = re.match(r"(?:#|//) (\w+\.[\w.]+)\n", code)
        if kind == "sh":
            steps += shell_steps(code, language)
        elif kind in (language, "js") and named:
            (folder / named[1]).write_text(code, "utf-8")
        elif kind == language:
            name = f"example{index}"
            (folder / (f"{name}.ts" if kind == "ts" else f"{name}.py")).write_text(code, "utf-8")
            outputs = [text for later, text in blocks[index:] if later == "text"]
            assert outputs, f"{folder.name}.md does not say what its program prints"
            command = f"node {name}.js" if kind == "ts" else f"python {name}.py"
            steps.append(Step(command, rf"\A{re.escape(outputs[0])}\Z"))
    assert any(step.expected for step in steps), f"{folder.name}.md has no example with output"
    return steps


def compile_typescript(root: Path, directories: list[str]) -> None:
    (root / "package.json").write_text('{"type": "module"}')
    (root / "node_modules").mkdir()
    for directory in directories:
        for package in Path(directory).iterdir():
            with suppress(FileExistsError):
                (root / "node_modules" / package.name).symlink_to(package)
    tsc = "node_modules/.bin/tsc --strict --skipLibCheck --target es2022 --module nodenext"
    command = [*tsc.split(), "--types", "node", *map(str, root.glob("*/*.ts"))]
    subprocess.run(command, cwd=root, check=True, timeout=SOON * 3)


def run_step(shell: "subprocess.Popen[bytes]", step: Step) -> None:
    assert shell.stdin
    deadline = time.monotonic() + SOON
    while True:
        line = f"{{ {step.command}\n}} </dev/null 2>>stderr.log; printf ' %s{END}' $?\n"
        shell.stdin.write(line.encode())
        output, _, status = read_until(shell, END).rpartition(" ")
        if status == "0" and re.search(step.expected, output, re.DOTALL):
            return
        may_repeat = step.command.startswith(LOOKING) and time.monotonic() < deadline
        assert may_repeat, f"exits with {status} and prints\n{output}\nfor {step.expected}"
        time.sleep(0.1)


def follow(folder: Path, steps: list[Step], variables: dict[str, str]) -> bool:
    """Runs the steps of one page, and reports the first that fails."""
    with running(["bash"], cwd=folder, env=variables) as shell:
        for step in steps:
            try:
                run_step(shell, step)
            except AssertionError as error:
                logs = "".join(log.read_text("utf-8") for log in folder.glob("*.log"))
                print(f"FAILED {folder.name}.md: {step.command}\n{error}\n{logs}")
                return False
    print(f"ok {folder.name}.md")
    return True


def prepare_all(root: Path, language: str, ports: dict[str, str]) -> dict[Path, list[Step]]:
    connect = (language, dict(code_blocks(DOCS / "start/clients.md", ports))[language])
    guides = {}
    for page in [*sorted(DOCS.glob("guides/*.md")), DOCS / "operate/teams.md"]:
        blocks = code_blocks(page, ports)
        kinds = dict(blocks).keys()
        # Pages with only shell commands run once, together with Python.
        is_followed = bool(kinds & {"ts", "js"}) if language == "ts" else "js" not in kinds
        if page.stem not in TESTED_ELSEWHERE and is_followed:
            guides[root / page.stem] = prepare([connect, *blocks], language, root / page.stem)
    assert guides, "no guide was found"
    return guides


def follow_all(root: Path, language: str, binary: str, *packages: str) -> bool:
    (root / "aqueduct").symlink_to(binary)
    command = [binary, "node", "--bootstrap", f"--data-dir={root}/data"]
    command += [f"--{name}=127.0.0.1:0" for name in ("listen", "peer", "admin", "http")]
    command += ["--webhook-allow=127.0.0.1"]
    with socket.socket() as reserved, running(command, env={"AQUEDUCT_LOG": "error"}) as node:
        # A socket that is bound and does not listen keeps the port free for the webhook's receiver.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        ready = json.loads(read_until(node, "\n"))
        ports = {"7403": ready["http_addr"].split(":")[1], "9000": str(reserved.getsockname()[1])}
        guides = prepare_all(root, language, ports)
        if language == "ts":
            compile_typescript(root, list(packages))
        # The examples know of no other endpoint and no real credentials.
        variables = {
            "HOME": str(root),
            "PATH": f"{root}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": ":".join(packages),
            "AQUEDUCT_SERVERS": ready["client_addr"],
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": f"http://{ready['http_addr']}",
        }
        with ThreadPoolExecutor(2) as pool:
            runs = [pool.submit(follow, *guide, variables) for guide in guides.items()]
        return all(run.result() for run in runs)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(0 if follow_all(Path(temporary), *sys.argv[1:]) else 1)
