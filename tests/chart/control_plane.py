"""A real control plane of Kubernetes on free ports of loopback."""

import json
import secrets
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from http.client import HTTPSConnection

from programs import HOME, KUBECONFIG, PATIENCE, Json, run, start

CONTROLLERS = (
    "statefulset,disruption,serviceaccount,garbagecollector,persistentvolume-binder,"
    "pvc-protection,endpointslice,deployment,replicaset"
)


class Refused(Exception):
    """The API server has answered with an error."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(status, text)
        self.status = status


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in held]


class ApiServer:
    def __init__(self) -> None:
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        self.token = secrets.token_hex(16)
        port, etcd_port, peer_port = free_ports(3)
        self.url = f"https://127.0.0.1:{port}"
        self.write_credentials()
        etcd = f"http://127.0.0.1:{etcd_port}"
        peer = f"http://127.0.0.1:{peer_port}"
        self.start(
            "etcd",
            f"--listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer} --initial-cluster=default={peer}",
        )
        self.start(
            "kube-apiserver",
            f"--etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={port}",
            "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none",
            "--tls-cert-file=cert.pem --tls-private-key-file=key.pem --token-auth-file=tokens.csv",
            "--service-account-key-file=key.pem --service-account-signing-key-file=key.pem",
            f"--service-account-issuer={self.url} --service-cluster-ip-range=10.96.0.0/24",
            # No controller would take this taint from the machines.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        context = ssl.create_default_context(cafile=HOME / "cert.pem")
        self.connection = HTTPSConnection("127.0.0.1", port, context=context, timeout=PATIENCE)
        self.until("the API server is ready", self.is_ready)

    def write_credentials(self) -> None:
        request = (
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem"
            " -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
            # rustls refuses a server whose own certificate is that of a CA.
            " -addext basicConstraints=critical,CA:FALSE"
        )
        run(*request.split())
        (HOME / "tokens.csv").write_text(f"{self.token},test,1,system:masters\n")
        cluster = {"server": self.url, "certificate-authority": "cert.pem"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        KUBECONFIG.touch(mode=0o600)
        KUBECONFIG.write_text(json.dumps(config))

    def start(self, name: str, *flags: str) -> None:
        self.servers[name] = start(name, *" ".join(flags).split())

    def is_ready(self) -> bool:
        try:
            self.send("GET", "/readyz")
        except (OSError, Refused):
            self.connection.close()
            return False
        return True

    def send(self, method: str, path: str, body: Json | None = None) -> str:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        self.connection.request(method, path, json.dumps(body) if body else None, headers)
        response = self.connection.getresponse()
        text = response.read().decode()
        if response.status >= 300:
            raise Refused(response.status, text)
        return text

    def get(self, path: str) -> Json:
        answer: Json = json.loads(self.send("GET", path))
        return answer

    def by_name(self, path: str) -> dict[str, Json]:
        return {item["metadata"]["name"]: item for item in self.get(path)["items"]}

    def until(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not condition():
            for name, server in self.servers.items():
                if server.poll() is not None:
                    log = (HOME / f"{name}.log").read_text()
                    raise AssertionError(f"{name} has ended:\n{log[-3000:]}")
            if time.monotonic() > deadline:
                raise AssertionError(f"waited in vain until {what}")
            time.sleep(0.1)


class ControlPlane(ApiServer):
    """An API server with its controllers and a scheduler."""

    def __init__(self) -> None:
        super().__init__()
        common = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --kube-api-qps=200"
        self.start("kube-controller-manager", common, f"--controllers={CONTROLLERS}")
        self.start("kube-scheduler", common)
