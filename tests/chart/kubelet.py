"""Stands in for the machines and their disks. It reports the states of pods, and runs nothing."""

from control_plane import ControlPlane, Refused
from programs import Json

# The letter is the zone.
MACHINES = ("a1", "a2", "a3", "a4", "b1", "c1")
ZONE = "topology.kubernetes.io/zone"


def add_machines(api: ControlPlane) -> None:
    room = {"cpu": "1000", "memory": "1000Gi", "pods": "100"}
    for name in MACHINES:
        labels = {"kubernetes.io/hostname": name, ZONE: name[0]}
        machine = {
            "metadata": {"name": name, "labels": labels},
            "status": {"capacity": room, "conditions": [{"type": "Ready", "status": "True"}]},
        }
        api.send("POST", "/api/v1/nodes", machine)
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    disks = {
        "metadata": {"name": "disks", "annotations": default},
        "provisioner": "example.com/disks",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    api.send("POST", "/apis/storage.k8s.io/v1/storageclasses", disks)


def condition(pod: Json, kind: str) -> Json:
    return next((each for each in pod["status"].get("conditions", []) if each["type"] == kind), {})


def is_ready(pod: Json) -> bool:
    is_deleted = "deletionTimestamp" in pod["metadata"]
    return condition(pod, "Ready").get("status") == "True" and not is_deleted


class Kubelet:
    """Acts on one namespace, and only in `step`, so that a test sees each state."""

    def __init__(self, api: ControlPlane, namespace: str) -> None:
        self.api = api
        self.path = f"/api/v1/namespaces/{namespace}"
        # The names of the pods whose readiness probe fails.
        self.failing: set[str] = set()
        # The names of the pods that it has stopped, in order.
        self.stopped: list[str] = []
        # The lowest number of ready pods that it has seen.
        self.fewest_ready = 0

    def pods(self) -> dict[str, Json]:
        return self.api.by_name(f"{self.path}/pods")

    def claims(self) -> dict[str, Json]:
        return self.api.by_name(f"{self.path}/persistentvolumeclaims")

    def step(self) -> None:
        pods = self.pods()
        self.fewest_ready = min(self.fewest_ready, sum(map(is_ready, pods.values())))
        try:
            for claim in self.claims().values():
                self.provide(claim)
            for name, pod in pods.items():
                if "nodeName" in pod["spec"]:
                    self.advance(name, pod)
        except Refused as refusal:
            # A controller was faster. The next step sees what it did.
            if refusal.status not in (404, 409):
                raise

    def provide(self, claim: Json) -> None:
        metadata = claim["metadata"]
        is_wanted = "volume.kubernetes.io/selected-node" in metadata.get("annotations", {})
        if is_wanted and metadata["uid"] not in self.api.by_name("/api/v1/persistentvolumes"):
            spec = {
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": claim["spec"]["accessModes"],
                "storageClassName": claim["spec"]["storageClassName"],
                "csi": {"driver": "disks.example.com", "volumeHandle": metadata["uid"]},
            }
            volume = {"metadata": {"name": metadata["uid"]}, "spec": spec}
            self.api.send("POST", "/api/v1/persistentvolumes", volume)

    def advance(self, name: str, pod: Json) -> None:
        path = f"{self.path}/pods/{name}"
        identity = {"uid": pod["metadata"]["uid"]}
        # As with a real node, a pod runs before it is ready.
        ready = pod["status"]["phase"] == "Running" and name not in self.failing
        if "deletionTimestamp" in pod["metadata"]:
            self.api.send("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": identity})
            self.stopped.append(name)
        elif condition(pod, "Ready").get("status") != str(ready):
            address = f"10.1.0.{MACHINES.index(pod['spec']['nodeName']) + 1}"
            status = {
                "phase": "Running",
                "podIP": address,
                "podIPs": [{"ip": address}],
                "conditions": [{"type": "Ready", "status": str(ready)}],
            }
            self.api.send("PATCH", f"{path}/status", {"metadata": identity, "status": status})
