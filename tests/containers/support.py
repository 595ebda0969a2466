"""What the steps are made of: commands, waits, the image, the manual and a publisher."""

import json
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
PATIENCE_SECONDS = 120


def attempt(script: str) -> subprocess.CompletedProcess[str]:
    """Runs a shell script, which may fail."""
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=2 * PATIENCE_SECONDS,
        check=False,
    )


def run(script: str) -> str:
    """Runs a shell script that must succeed, and returns its output."""
    done = attempt(script)
    assert done.returncode == 0, f"{script}\nexit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def refusal(script: str) -> str:
    """Runs a shell script that must fail, and returns what it said."""
    done = attempt(script)
    assert done.returncode != 0, f"{script}\nhas not failed\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.25)


def inspect(container: str) -> Any:
    return json.loads(run(f"docker inspect {container}"))[0]


def edit(file: Path, pattern: str, replacement: str) -> None:
    """Replaces a pattern that must occur, with ^ and $ at each line."""
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.MULTILINE)
    assert count > 0, f"{file.name} no longer has {pattern}"
    file.write_text(text)


def build_image(context: Path, base: str, tag: str) -> None:
    """Builds the Dockerfile around the tarball in `context`, without what needs the network."""
    dockerfile = Path(shutil.copy(ROOT / "deploy/docker/Dockerfile", context))
    edit(dockerfile, r"^FROM \S+", f"FROM {base}")
    certificates = "install -D -m 644 /dev/null /etc/ssl/certs/ca-certificates.crt"
    edit(dockerfile, r"^RUN apt-get .*", f"RUN {certificates}")
    edit(dockerfile, r"^RUN scripts/package .* --out /packages", "RUN cp -r /src /packages")
    run(f"docker build --network none --tag {tag} '{context}'")


class Manual:
    """The shell blocks of the manual's page, by their headings."""

    def __init__(self) -> None:
        page = (ROOT / "docs/operate/containers.md").read_text()
        parts = re.split(r"^##+ (.*)$", page, flags=re.MULTILINE)
        self.blocks: dict[tuple[str, int], str] = {
            (heading, number): block
            for heading, text in zip(parts[1::2], parts[2::2], strict=True)
            for number, block in enumerate(re.findall(r"```sh\n(.*?)```", text, re.DOTALL), 1)
        }
        self.unused = set(self.blocks)

    def block(self, heading: str, number: int = 1) -> str:
        self.unused.discard((heading, number))
        return self.blocks[heading, number]

    def follow(self, heading: str, number: int = 1) -> str:
        return run(self.block(heading, number))


class Publisher:
    """Publishes the numbers from 0 to a new channel, one at a time, for as long as it is open."""

    def __init__(self, channel: str) -> None:
        run(f"aqueduct channel create {channel} --history-events 100000")
        self.channel = channel
        self.acknowledged = 0
        self.closing = threading.Event()
        self.process = subprocess.Popen(
            ["aqueduct", "pub", channel, "--output=jsonl", f"--timeout={PATIENCE_SECONDS}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.thread = threading.Thread(target=self.feed, daemon=True)
        self.thread.start()
        self.goes_on()

    def feed(self) -> None:
        assert self.process.stdin and self.process.stdout
        # The pause sets the rate, which leaves the processors to the nodes.
        while not self.closing.wait(0.05):
            print(self.acknowledged, file=self.process.stdin, flush=True)
            answer = json.loads(self.process.stdout.readline())
            assert "sequence" in answer, answer
            self.acknowledged += 1
        self.process.stdin.close()

    def goes_on(self) -> None:
        goal = self.acknowledged + 5
        until("acknowledgements", lambda: self.acknowledged >= goal or not self.thread.is_alive())
        assert self.thread.is_alive(), "the publisher has failed"

    def close_and_check(self) -> None:
        """Checks that the channel has each acknowledged event once, in order."""
        self.goes_on()
        self.closing.set()
        assert self.process.wait(PATIENCE_SECONDS) == 0
        assert bodies(self.channel) == [str(number) for number in range(self.acknowledged)]


def bodies(channel: str) -> list[str]:
    return run(f"aqueduct sub {channel} --from all --until now --raw --timeout 60").split()
