"""Follows docs/operate/containers.md, in the directory that `run` has prepared."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from support import (
    PATIENCE_SECONDS,
    ROOT,
    Manual,
    Publisher,
    attempt,
    bodies,
    build_image,
    edit,
    inspect,
    refusal,
    run,
    until,
)

WORK = Path(sys.argv[1])
BASE_TAR = Path(sys.argv[2])
PROJECT = os.environ["COMPOSE_PROJECT_NAME"]
IMAGE = f"localhost/{PROJECT}"
PORTS = {"aqueduct-1": 7400, "aqueduct-2": 7410, "aqueduct-3": 7420}
COMPOSE_FILE = Path("compose.yaml")
manual = Manual()


def container(service: str) -> str:
    return f"{PROJECT}-{service}-1"


def nodes() -> list[Any]:
    return list(json.loads(run("aqueduct status --output json --timeout 60"))["nodes"])


def until_healthy(count: int = 3) -> None:
    states = ["healthy"] * count
    until(f"{count} healthy nodes", lambda: [node["state"] for node in nodes()] == states)


def leader() -> str:
    (node,) = (node for node in nodes() if node["role"] == "leader")
    return next(service for service in PORTS if service in json.dumps(node))


def apply_the_change() -> None:
    until_healthy()
    manual.follow("Apply a change")
    until_healthy()


def use_compose_file(tag: str) -> None:
    shutil.copy(ROOT / "deploy/docker/compose.yaml", COMPOSE_FILE)
    edit(COMPOSE_FILE, r"^  image: aqueduct:.*", f"  image: {IMAGE}:{tag}")


def use_token(file: str) -> None:
    os.environ["AQUEDUCT_TOKEN_FILE"] = str(Path(file).resolve())


def end_env_without_newline() -> None:
    """A setting that is appended to this line would be lost in the comment."""
    with Path(".env").open("a") as file:
        file.write("# Some editors leave out the last newline.")


def the_image_builds() -> None:
    path = "ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin"
    run(f"docker import --change '{path}' '{BASE_TAR}' {IMAGE}:base")
    build_image(WORK / "new", f"{IMAGE}:base", f"{IMAGE}:new")
    if (WORK / "old").exists():
        build_image(WORK / "old", f"{IMAGE}:base", f"{IMAGE}:old")
    else:
        run(f"docker tag {IMAGE}:new {IMAGE}:old")


def tokens_of_the_former_layout_must_be_copied_first() -> None:
    use_compose_file("new")
    run("mkdir -m 700 secrets && echo a > secrets/client.token && echo b > secrets/cluster.token")
    assert "From the Compose file of 0.4.0" in refusal("docker compose up --wait")
    end_env_without_newline()
    manual.follow("From the Compose file of 0.4.0")
    tokens = "docker compose run --rm --entrypoint sh aqueduct-1 -c 'cat /run/secrets/*'"
    assert run(tokens).split() == ["a", "b"]
    run("rm -r secrets .env")


def three_nodes_start() -> None:
    use_compose_file("old")
    end_env_without_newline()
    manual.follow("Start", 1)
    assert manual.follow("Start", 2).count("healthy") == 3
    use_token("secrets/nodes/client.token")
    until_healthy()


def an_upgrade_loses_no_event() -> None:
    publisher = Publisher("upgraded")
    use_compose_file("new")
    # For the step that fills the memory, which would otherwise need a round of restarts of its own.
    run("printf '%s\\n' NODE_MEMORY=256m AQUEDUCT_LOG_TAIL_BYTES=1GiB >> .env")
    apply_the_change()
    publisher.close_and_check()
    for service in PORTS:
        assert inspect(container(service))["Config"]["Image"] == f"{IMAGE}:new"


def a_kill_and_a_hang_of_the_leader_lose_no_event() -> None:
    publisher = Publisher("faults")
    for fault, cure in ("kill", "start"), ("pause", "unpause"):
        service = leader()
        run(f"docker {fault} {container(service)}")
        publisher.goes_on()
        refusal(f"aqueduct health --http 127.0.0.1:{PORTS[service] + 3} --timeout 1")
        assert leader() != service
        run(f"docker {cure} {container(service)}")
        until_healthy()
    publisher.close_and_check()


def worker_of_the_manual(name: str) -> tuple[list[str], list[str]]:
    """The words before and after the image, with this test's names."""
    block = manual.block("Run a worker").replace("\\\n", "")
    block = block.replace("--name worker", f"--name {name}")
    block = block.replace("aqueduct_default", f"{PROJECT}_default")
    before, after = re.split(r" aqueduct:\S+ ", block)
    return [word.replace("$PWD", os.getcwd()) for word in shlex.split(before)], shlex.split(after)


def commands_end_at_a_stop_and_leave_no_zombie() -> None:
    run("aqueduct channel create orders && aqueduct pub orders first")
    # The subshell ends at once, so that process 1 inherits its child.
    job = "(sleep 1000 & echo $! >/tmp/orphan); echo orphaned"
    _, worker = worker_of_the_manual("worker")
    commands = {
        "sub": (["sub", "orders", "--from=all"], "body_base64"),
        "pub": (["pub", "default"], "duplicate"),
        "exec": ([job if word == "cat" else word for word in worker], "orphaned"),
        "agent": (["agent", "--name=web"], "client_addr"),
        "watch": (["status", "--watch"], "healthy"),
        # Nothing listens in that container.
        "wait": (["status", "--servers=127.0.0.1", "--timeout=forever"], "retrying"),
    }
    for name, (arguments, sign) in commands.items():
        check_process_1(f"{PROJECT}-{name}", arguments, sign)


def check_process_1(name: str, arguments: list[str], sign: str) -> None:
    """Starts a command, waits until it prints `sign`, and stops it."""
    docker_run, _ = worker_of_the_manual(name)
    label = f"--label=com.docker.compose.project={PROJECT}"
    log = WORK / f"{name}.log"
    with log.open("w") as output:
        process = subprocess.Popen(
            [*docker_run, "-i", label, f"{IMAGE}:new", *arguments, "--output=jsonl"],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            text=True,
        )
    print("a line", file=process.stdin, flush=True)
    until(f"'{sign}' from {name}", lambda: sign in log.read_text() or process.poll() is not None)
    assert process.poll() is None, log.read_text()
    if "--exec" in arguments:
        orphan = int(run(f"docker exec {name} cat /tmp/orphan"))
        run(f"docker exec {name} sh -c 'grep \"^PPid:.1$\" /proc/{orphan}/status && kill {orphan}'")
        is_gone = f"docker exec {name} test ! -e /proc/{orphan}"
        until("the orphan to be reaped", lambda: attempt(is_gone).returncode == 0)
    # That is the engine's default time, after which it sends SIGKILL.
    run(f"docker stop -t 10 {name}")
    code = process.wait(PATIENCE_SECONDS)
    assert code in (0, 143), f"{name} ended with {code}\n{log.read_text()}"


def a_renamed_token_file_replaces_the_old_token() -> None:
    old = shutil.copy("secrets/nodes/client.token", WORK / "old.token")
    manual.follow("Replace a token")
    for port in PORTS.values():
        status = f"aqueduct status --stale --servers 127.0.0.1:{port}"
        until("the new token to work", lambda: attempt(status).returncode == 0)  # noqa: B023
        assert "token" in refusal(f"{status} --token-file '{old}'")


def check_that_no_node_runs() -> None:
    for service in PORTS:
        assert not inspect(container(service))["State"]["Running"], service


def a_failed_restore_starts_no_node() -> None:
    run("aqueduct channel create saved && aqueduct pub saved before")
    manual.follow("Back up")
    assert Path("monday.backup").stat().st_mode & 0o077 == 0
    run("aqueduct pub saved after")
    # A user's shell has neither of these options.
    restore = "set +e +o pipefail\n" + manual.block("Restore")

    run("docker compose exec aqueduct-2 chmod 500 /var/lib/aqueduct")
    assert "cannot move" in refusal(restore)
    check_that_no_node_runs()
    run("docker compose run --rm --entrypoint chmod aqueduct-2 700 /var/lib/aqueduct")

    run("head -c -100 monday.backup > cut.backup")
    said = refusal(restore.replace("monday.backup", "cut.backup"))
    assert "is damaged" in said, said
    check_that_no_node_runs()


def a_restore_can_be_repeated_and_deletes_no_data() -> None:
    for _ in range(2):
        manual.follow("Restore")
        until_healthy()
        assert "is released" in run("docker compose exec aqueduct-1 aqueduct cluster release --yes")
        assert bodies("saved") == ["before"]
        run("aqueduct pub saved after")
    kept = run("docker compose exec aqueduct-1 ls /var/lib/aqueduct")
    assert kept.split() == ["node", "old", "old.~1~"], kept


def the_archive_restores_all_events() -> None:
    manual.follow("Keep an archive", 1)
    manual.follow("Keep an archive", 2)
    inside = "aqueduct archive verify $ARCHIVE_URL --key-file $ARCHIVE_KEY_FILE"
    verify = f"docker compose exec -T archive sh -c '{inside}'"
    until("a base", lambda: attempt(verify).returncode == 0)
    until("the archive in the status", lambda: "file://" in run("aqueduct status"))
    restore = manual.block("Restore from the archive")
    run(restore.replace("aqueduct_data-1", f"{PROJECT}_data-1"))
    until_healthy()
    assert "is released" in run("docker compose exec aqueduct-1 aqueduct cluster release --yes")
    assert bodies("saved") == ["before", "after"]
    folders = "docker compose exec -T archive ls /var/lib/aqueduct/archive"
    until("a folder for the restored cluster", lambda: len(run(folders).split()) == 2)
    run("docker compose stop archive")
    assert inspect(container("archive"))["State"]["ExitCode"] == 0


def tls_is_turned_on_without_loss() -> None:
    manual.follow("Turn on TLS", 1)
    end_env_without_newline()
    manual.follow("Turn on TLS", 2)
    publisher = Publisher("plain")
    apply_the_change()
    publisher.close_and_check()
    os.environ["AQUEDUCT_CA_FILE"] = str(Path("secrets/nodes/ca.pem").resolve())
    publisher = Publisher("encrypted")
    edit(Path(".env"), r"^AQUEDUCT_TLS_MODE=.*", "AQUEDUCT_TLS_MODE=required")
    apply_the_change()
    publisher.close_and_check()
    for port in PORTS.values():
        assert "TLS" in refusal(f"aqueduct status --servers tcp://127.0.0.1:{port} --timeout 5")
    run("docker compose exec aqueduct-1 aqueduct status")


def a_removed_node_stays_up_unready_and_can_join_again() -> None:
    name = container("aqueduct-3")

    def times_ready() -> int:
        log = run(f"docker logs {name} 2>&1")
        return max(log.count('"event":"ready"'), log.count(": ready node="))

    def says_removed() -> bool:
        done = attempt(f"docker exec {name} aqueduct health --ready --timeout 4")
        return done.returncode != 0 and "removed" in done.stdout + done.stderr

    ready_before = times_ready()
    assert ready_before > 0
    manual.follow("Remove a node", 1)
    until("the node to say that it was removed", says_removed)
    assert inspect(name)["RestartCount"] == 0
    run("docker compose restart aqueduct-3")
    until("the restarted node to say so", says_removed)
    assert "healthy" != run(f"docker inspect -f '{{{{.State.Health.Status}}}}' {name}").strip()
    run(f"docker exec {name} aqueduct health")
    until_healthy(2)
    assert inspect(name)["RestartCount"] == 0
    assert times_ready() == ready_before
    manual.follow("Remove a node", 2)
    until_healthy()


def the_nodes_refuse_publishes_before_their_memory_limit_kills_them() -> None:
    for port in PORTS.values():
        metrics = run(
            'curl -fsS --oauth2-bearer "$(cat secrets/nodes/client.token)" '
            f"--cacert secrets/nodes/ca.pem https://127.0.0.1:{port + 3}/metrics"
        )
        assert f"\naqueduct_memory_threshold_bytes {128 << 20}.0\n" in metrics
    publish = "aqueduct pub default --count 20 --size 512KiB --timeout 3"
    until("a refusal", lambda: "is short of memory" in attempt(publish).stderr)
    assert bodies("saved") == ["before", "after"]
    for service in PORTS:
        found = inspect(container(service))
        assert found["State"]["Running"] and found["RestartCount"] == 0, found["State"]


def every_block_of_the_manual_has_run() -> None:
    assert manual.unused == {("Build the image", 1)}, manual.unused


def main() -> None:
    (WORK / "compose").mkdir()
    os.chdir(WORK / "compose")
    os.environ["PATH"] = f"{WORK}/bin:{os.environ['PATH']}"
    os.environ["AQUEDUCT_SERVERS"] = ",".join(f"127.0.0.1:{port}" for port in PORTS.values())
    for step in (
        the_image_builds,
        tokens_of_the_former_layout_must_be_copied_first,
        three_nodes_start,
        an_upgrade_loses_no_event,
        a_kill_and_a_hang_of_the_leader_lose_no_event,
        commands_end_at_a_stop_and_leave_no_zombie,
        a_renamed_token_file_replaces_the_old_token,
        a_failed_restore_starts_no_node,
        a_restore_can_be_repeated_and_deletes_no_data,
        the_archive_restores_all_events,
        tls_is_turned_on_without_loss,
        a_removed_node_stays_up_unready_and_can_join_again,
        the_nodes_refuse_publishes_before_their_memory_limit_kills_them,
        every_block_of_the_manual_has_run,
    ):
        began = time.monotonic()
        try:
            step()
        except Exception:
            print(attempt("docker compose ps --all; docker compose logs --tail 40").stdout)
            print(f"FAILED {step.__name__}")
            raise
        print(f"ok {step.__name__} ({time.monotonic() - began:.0f} s)")


if __name__ == "__main__":
    main()
