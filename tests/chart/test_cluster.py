"""What Kubernetes does with the chart, through the steps of docs/operate/kubernetes.md."""

import itertools
import json
import re
import unittest
from collections.abc import Callable
from pathlib import Path

from control_plane import ControlPlane, Refused
from kubelet import ZONE, Kubelet, add_machines, condition, is_ready
from programs import ROOT, Failed, Json, helm, run

NUMBERS = itertools.count()
MONITORING = "/apis/monitoring.coreos.com/v1"


def pods(*ordinals: int) -> list[str]:
    return [f"aqueduct-{ordinal}" for ordinal in ordinals]


def image(pod: Json) -> str:
    return str(pod["spec"]["containers"][0]["image"])


def identities(objects: dict[str, Json]) -> dict[str, str]:
    return {name: each["metadata"]["uid"] for name, each in objects.items()}


def only(key: str, *values: str) -> Json:
    """The value of nodeAffinity for the machines that have one of these labels."""
    terms = [{"matchExpressions": [{"key": key, "operator": "In", "values": values}]}]
    return {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}


class Cluster(unittest.TestCase):
    api: ControlPlane

    @classmethod
    def setUpClass(cls) -> None:
        cls.api = ControlPlane()
        add_machines(cls.api)

    def setUp(self) -> None:
        """Each test has a namespace of its own, under the strictest Pod Security Standard."""
        self.namespace = f"test-{next(NUMBERS)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        metadata = {"name": self.namespace, "labels": labels}
        self.api.send("POST", "/api/v1/namespaces", {"metadata": metadata})
        self.kubelet = Kubelet(self.api, self.namespace)
        self.until("pods can be made", lambda: self.objects("/api/v1", "serviceaccounts"))

    def objects(self, group: str, kind: str) -> dict[str, Json]:
        return self.api.by_name(f"{group}/namespaces/{self.namespace}/{kind}")

    def command(self, line: str, stdin: str = "") -> str:
        return run(*line.split(), f"--namespace={self.namespace}", stdin=stdin)

    def deploy(self, *flags: str, release: str = "aqueduct", **values: object) -> None:
        upgrade = ("upgrade", "--install", "--reset-values", f"--namespace={self.namespace}")
        helm(*upgrade, *flags, release, **values)

    def refuses(self, message: str, **values: object) -> None:
        with self.assertRaisesRegex(Failed, message):
            self.deploy(release="aqueduct", **values)

    def until(self, what: str, holds: Callable[[], object]) -> None:
        def step() -> object:
            self.kubelet.step()
            return holds()

        self.api.until(what, step)

    def settle(self, ready: int, updated: int | None = None, name: str = "aqueduct") -> None:
        """Waits until all pods run, and the controller has acted on these numbers of them."""

        def is_settled() -> bool:
            stateful_set = self.objects("/apis/apps/v1", "statefulsets")[name]
            status = stateful_set["status"]
            count = stateful_set["spec"]["replicas"]
            own = [pod for pod in self.kubelet.pods().values() if pod["spec"]["subdomain"] == nodes]
            return (
                status.get("observedGeneration") == stateful_set["metadata"]["generation"]
                and status.get("readyReplicas", 0) == sum(map(is_ready, own)) == ready
                and status.get("updatedReplicas", 0) == (count if updated is None else updated)
                and [pod["status"]["phase"] for pod in own] == ["Running"] * count
            )

        nodes = f"{name}-nodes"
        self.until(f"{ready} pods are ready", is_settled)

    def install(self, replicas: int = 3, **values: object) -> None:
        self.deploy(release="aqueduct", replicas=replicas, **values)
        self.settle(replicas)
        self.kubelet.fewest_ready = replicas

    def assert_restarted_in_turn(self, *ordinals: int, fewest_ready: int) -> None:
        self.assertEqual(self.kubelet.stopped, pods(*ordinals))
        self.assertEqual(self.kubelet.fewest_ready, fewest_ready)

    def machines(self, ready: int) -> list[str]:
        """The machines of the ready pods, once there are this many."""

        def placed() -> list[str]:
            running = filter(is_ready, self.kubelet.pods().values())
            return sorted(pod["spec"]["nodeName"] for pod in running)

        self.until(f"{ready} pods are ready", lambda: len(placed()) >= ready)
        return placed()

    def await_unschedulable(self, why: str) -> None:
        def reasons() -> str:
            states = (condition(pod, "PodScheduled") for pod in self.kubelet.pods().values())
            return " ".join(state.get("message", "") for state in states)

        self.until(f"a pod waits because of {why}", lambda: why in reasons())

    def members(self) -> list[str]:
        """The pods in the setting initial_cluster of the first one."""
        variables = self.kubelet.pods()["aqueduct-0"]["spec"]["containers"][0]["env"]
        [listed] = [each for each in variables if each["name"] == "AQUEDUCT_INITIAL_CLUSTER"]
        return [address.split(".")[0] for address in listed["value"].split(",")]

    def endpoints(self, service: str) -> list[str]:
        """The pods to which a service leads."""
        return sorted(
            endpoint["targetRef"]["name"]
            for part in self.objects("/apis/discovery.k8s.io/v1", "endpointslices").values()
            if part["metadata"]["labels"]["kubernetes.io/service-name"] == service
            for endpoint in part["endpoints"] or []
            if endpoint["conditions"]["ready"]
        )

    def await_endpoints(self, service: str, wanted: list[str]) -> None:
        self.until(f"{service} leads to {wanted}", lambda: self.endpoints(service) == wanted)

    def evict(self, pod: str) -> None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        self.api.send("POST", f"{self.kubelet.path}/pods/{pod}/eviction", eviction)

    def await_budget(self, healthy: int, allowed: int) -> None:
        def is_current() -> bool:
            status = self.objects("/apis/policy/v1", "poddisruptionbudgets")["aqueduct"]["status"]
            return (status["currentHealthy"], status["disruptionsAllowed"]) == (healthy, allowed)

        self.until(f"the budget allows {allowed}", is_current)

    def test_the_archiver_runs_and_is_not_taken_for_a_node(self) -> None:
        self.install()
        archive = {"url": "s3://b/p", "secretName": "keys", "keySecretName": "key"}
        self.deploy(release="aqueduct", archive=archive)
        self.machines(ready=4)
        self.await_endpoints("aqueduct", pods(0, 1, 2))
        self.await_endpoints("aqueduct-nodes", pods(0, 1, 2))
        self.assertEqual(self.kubelet.stopped, [])

    def test_the_nodes_get_the_files_for_oidc_and_a_new_rule_restarts_none(self) -> None:
        def oidc(*users: str) -> Json:
            rules = [{"when": {"sub": user}, "user": user} for user in users]
            return {"secretName": "mine", "kubernetes": {"issuer": "test", "rules": rules}}

        self.install(oidc=oidc("billing"))
        self.deploy(release="aqueduct", oidc=oidc("billing", "shipping"))
        self.settle(3)
        self.assertEqual(self.kubelet.stopped, [])
        file = self.objects("/api/v1", "configmaps")["aqueduct-oidc"]["data"]["oidc.toml"]
        self.assertIn('user = "shipping"', file)

        pod = self.kubelet.pods()["aqueduct-0"]["spec"]
        [node] = pod["containers"]
        [mount] = [each["mountPath"] for each in node["volumeMounts"] if each["name"] == "oidc"]
        [volume] = [each["projected"] for each in pod["volumes"] if each["name"] == "oidc"]
        settings, secret, token, authority = volume["sources"]
        self.assertIn({"name": "AQUEDUCT_OIDC_FILE", "value": f"{mount}/oidc.toml"}, node["env"])
        self.assertEqual(settings, {"configMap": {"name": "aqueduct-oidc"}})
        self.assertEqual(secret, {"secret": {"name": "mine"}})
        self.assertNotIn("audience", token["serviceAccountToken"])
        self.assertIn(f'bearer_file = "{mount}/{token["serviceAccountToken"]["path"]}"', file)
        self.assertIn(f'ca_file = "{mount}/{authority["configMap"]["items"][0]["path"]}"', file)

    def test_the_example_of_a_client_is_admitted_and_has_no_secret(self) -> None:
        self.command("kubectl apply -f -", (ROOT / "deploy/kubernetes/client-pod.yaml").read_text())
        pod = self.kubelet.pods()["billing"]["spec"]
        self.assertNotIn("secret", json.dumps(pod).lower())
        self.command("kubectl delete pod billing --force")

    def test_the_pods_spread_over_zones_and_have_the_given_values(self) -> None:
        toleration = {"key": "dedicated", "operator": "Exists"}
        self.install(
            image={"repository": "example.com/aqueduct", "tag": "1", "pullSecrets": ["pull"]},
            storage={"size": "50Gi", "className": "disks"},
            resources={"limits": {"memory": "4Gi"}},
            tolerations=[toleration],
            podLabels={"team": "shop"},
            podAnnotations={"note": "text"},
        )
        self.assertEqual([machine[0] for machine in self.machines(3)], ["a", "b", "c"])
        pod = self.kubelet.pods()["aqueduct-0"]
        self.assertEqual(image(pod), "example.com/aqueduct:1")
        self.assertEqual(pod["spec"]["imagePullSecrets"], [{"name": "pull"}])
        self.assertEqual(pod["spec"]["containers"][0]["resources"]["limits"], {"memory": "4Gi"})
        self.assertIn(toleration, pod["spec"]["tolerations"])
        self.assertEqual(pod["metadata"]["labels"]["team"], "shop")
        self.assertEqual(pod["metadata"]["annotations"]["note"], "text")
        claim = self.kubelet.claims()["data-aqueduct-0"]
        self.assertEqual(claim["status"]["capacity"], {"storage": "50Gi"})

    def test_a_pod_waits_rather_than_share_a_machine(self) -> None:
        self.deploy(nodeAffinity=only("kubernetes.io/hostname", "a1", "a2"))
        self.assertEqual(self.machines(2), ["a1", "a2"])
        self.await_unschedulable("2 node(s) didn't match pod anti-affinity rules")

    def test_a_trial_runs_on_one_machine(self) -> None:
        machine = {"kubernetes.io/hostname": "a1"}
        self.deploy(nodeSelector=machine, spread={"oneNodePerMachine": False})
        self.assertEqual(self.machines(3), ["a1", "a1", "a1"])

    def test_a_pod_waits_for_a_third_zone_if_zones_are_required(self) -> None:
        self.deploy(nodeAffinity=only(ZONE, "a", "b"), spread={"zones": "required"})
        self.assertEqual([machine[0] for machine in self.machines(2)], ["a", "b"])
        self.await_unschedulable("5 node(s) didn't match pod topology spread constraints")

    def test_two_releases_in_one_namespace_do_not_mix(self) -> None:
        self.install()
        self.deploy(release="other", replicas=4)
        self.settle(4, name="aqueduct-other")
        others = [f"aqueduct-other-{ordinal}" for ordinal in range(4)]
        for suffix in ("", "-nodes"):
            self.await_endpoints(f"aqueduct{suffix}", pods(0, 1, 2))
            self.await_endpoints(f"aqueduct-other{suffix}", others)
        self.await_budget(healthy=3, allowed=1)
        # The other's fourth claim and its guard against rollbacks are not in the way.
        self.deploy()
        self.command("helm rollback aqueduct")

    def test_an_upgrade_and_a_rollback_replace_one_pod_at_a_time(self) -> None:
        self.install(image={"tag": "old"})
        claims = identities(self.kubelet.claims())
        self.deploy(image={"tag": "new"})
        self.settle(3)
        self.assertEqual(set(map(image, self.kubelet.pods().values())), {"aqueduct:new"})
        self.command("helm rollback aqueduct")
        self.settle(3)
        self.assertEqual(set(map(image, self.kubelet.pods().values())), {"aqueduct:old"})
        self.assert_restarted_in_turn(2, 1, 0, 2, 1, 0, fewest_ready=2)
        self.assertEqual(identities(self.kubelet.claims()), claims)
        secrets = self.objects("/api/v1", "secrets").values()
        self.assertEqual({secret["type"] for secret in secrets}, {"helm.sh/release.v1"})

    def test_an_upgrade_stops_at_a_pod_that_is_not_ready_and_can_be_undone(self) -> None:
        self.install()
        self.deploy(image={"tag": "broken"})
        self.kubelet.failing = {"aqueduct-2"}
        self.settle(2, updated=1)
        self.await_endpoints("aqueduct", pods(0, 1))
        self.await_endpoints("aqueduct-nodes", pods(0, 1, 2))
        self.assert_restarted_in_turn(2, fewest_ready=2)
        self.deploy(image={"tag": "broken-too"})
        self.settle(2, updated=1)
        self.command("helm rollback aqueduct 1")
        self.settle(2)
        self.kubelet.failing = set()
        self.settle(3)
        self.assert_restarted_in_turn(2, 2, 2, fewest_ready=2)

    def test_no_change_restarts_a_pod_that_the_majority_needs(self) -> None:
        self.install()
        self.kubelet.failing = {"aqueduct-0"}
        self.settle(2)
        self.refuses("not ready: aqueduct-0.*OnDelete", image={"tag": "new"})
        self.refuses("not ready: aqueduct-0", replicas=5)
        self.deploy(image={"tag": "new"}, updateStrategy="OnDelete")
        self.settle(2, updated=0)
        self.command("kubectl delete pod aqueduct-0 --wait=false")
        self.kubelet.failing = set()
        self.settle(3, updated=1)
        self.deploy(image={"tag": "new"})
        self.settle(3)
        self.assert_restarted_in_turn(0, 2, 1, fewest_ready=2)

    def test_old_pods_restart_only_after_new_ones_are_ready(self) -> None:
        self.install()
        self.kubelet.failing = {"aqueduct-3"}
        self.deploy(replicas=5)
        self.settle(4, updated=2)
        self.assertEqual(self.kubelet.stopped, [])
        self.kubelet.failing = set()
        self.kubelet.fewest_ready = 4
        self.settle(5)
        self.assert_restarted_in_turn(2, 1, 0, fewest_ready=4)
        self.assertEqual(self.members(), pods(0, 1, 2, 3, 4))

    def test_a_cluster_shrinks_only_by_one_node_that_has_left(self) -> None:
        self.install(5)
        self.refuses("aqueduct-3 may still be a voter")
        self.kubelet.failing = {"aqueduct-4"}
        self.settle(4)
        self.refuses("aqueduct-4 may still be a voter", replicas=4)
        self.command("kubectl delete pvc data-aqueduct-4 --wait=false")
        self.kubelet.failing = set()
        self.settle(5)
        self.refuses("aqueduct-4 may still be a voter", replicas=4)
        self.kubelet.failing = {"aqueduct-4"}
        self.settle(4)
        self.deploy(replicas=4)
        self.settle(4)
        self.assertEqual(self.kubelet.fewest_ready, 3)
        self.assertEqual(self.members(), pods(0, 1, 2, 3))
        self.until("its claim is gone", lambda: "data-aqueduct-4" not in self.kubelet.claims())

    def test_two_nodes_cannot_go_in_one_step(self) -> None:
        self.install(5)
        self.kubelet.failing = set(pods(3, 4))
        self.settle(3)
        self.command("kubectl delete pvc data-aqueduct-3 data-aqueduct-4 --wait=false")
        self.refuses("more than one node.*one at a time")

    def test_pods_that_never_found_a_machine_can_go_at_once(self) -> None:
        three = only("kubernetes.io/hostname", "a1", "b1", "c1")
        self.install(nodeAffinity=three)
        self.deploy(nodeAffinity=three, replicas=5)
        self.until("all pods exist", lambda: len(self.kubelet.pods()) == 5)
        self.deploy(nodeAffinity=three)
        self.settle(3)
        self.assert_restarted_in_turn(fewest_ready=3)

    def test_a_rollback_to_fewer_nodes_is_refused(self) -> None:
        self.install()
        self.deploy(replicas=5)
        self.settle(5)
        before = identities(self.kubelet.pods())
        for _ in range(2):
            with self.assertRaisesRegex(Failed, "remove-nodes-before-a-rollback-to-3-replicas"):
                self.command("helm rollback aqueduct 1")
        self.command("kubectl delete secret -l owner=helm,name=aqueduct,status=pending-rollback")
        self.deploy(replicas=5)
        self.settle(5)
        self.assertEqual(identities(self.kubelet.pods()), before)

    def test_the_output_of_helm_template_can_be_applied_again_and_again(self) -> None:
        for replicas in (3, 3, 5, 5, 4):
            values: Json = {"replicas": replicas, "commonLabels": {"team": "shop"}}
            text = helm("template", "aqueduct", f"--namespace={self.namespace}", **values)
            run("kubectl", "apply", "-f", "-", stdin=text)
            self.settle(replicas)
            # It fails if there is a difference.
            self.assertEqual(run("kubectl", "diff", "-f", "-", stdin=text), "")

    def test_the_values_for_platforms_reach_the_pods_and_the_service(self) -> None:
        self.command("kubectl create serviceaccount own")
        self.install(
            platformChoosesUser=True,
            serviceAccountName="own",
            service={"type": "NodePort", "annotations": {"note": "text"}},
            extraEnv=[{"name": "TZ", "value": "UTC"}],
            extraVolumes=[{"name": "more", "emptyDir": {}}],
            extraVolumeMounts=[{"name": "more", "mountPath": "/more"}],
        )
        pod = self.kubelet.pods()["aqueduct-0"]["spec"]
        self.assertEqual(pod["serviceAccountName"], "own")
        self.assertNotIn("runAsUser", pod["securityContext"])
        self.assertIn({"name": "TZ", "value": "UTC"}, pod["containers"][0]["env"])
        self.assertIn({"name": "more", "mountPath": "/more"}, pod["containers"][0]["volumeMounts"])
        service = self.objects("/api/v1", "services")["aqueduct"]
        self.assertEqual(service["spec"]["type"], "NodePort")
        self.assertEqual(service["metadata"]["annotations"]["note"], "text")

    def test_on_openshift_only_a_new_cluster_leaves_its_user_to_the_platform(self) -> None:
        def user(name: str) -> object:
            pod = self.objects("/apis/apps/v1", "statefulsets")[name]["spec"]["template"]
            return pod["spec"]["securityContext"].get("runAsUser")

        self.install()
        self.define("Range", "security.openshift.io")
        self.addCleanup(self.command, "kubectl delete crd ranges.security.openshift.io")
        for release in ("aqueduct", "new", "new"):
            self.deploy(release=release)
        self.assertEqual((user("aqueduct"), user("aqueduct-new")), (10001, None))
        self.command("helm uninstall aqueduct")
        self.refuses("cannot tell who owns their files")
        self.deploy(platformChoosesUser=False)

    def test_the_budget_allows_one_eviction_at_a_time(self) -> None:
        self.install()
        self.await_budget(healthy=3, allowed=1)
        self.evict("aqueduct-0")
        with self.assertRaisesRegex(Refused, "429.*disruption budget"):
            self.evict("aqueduct-1")
        self.kubelet.failing = {"aqueduct-0"}
        self.settle(2)
        self.await_budget(healthy=2, allowed=0)
        with self.assertRaisesRegex(Refused, "429.*disruption budget"):
            self.evict("aqueduct-1")
        self.kubelet.failing = set()
        self.await_budget(healthy=3, allowed=1)
        self.evict("aqueduct-1")

    def test_the_claims_outlive_the_release_and_return_with_all_nodes(self) -> None:
        self.install(4)
        claims = identities(self.kubelet.claims())
        self.command("helm uninstall aqueduct")
        self.until("the pods are gone", lambda: not self.kubelet.pods())
        self.refuses("aqueduct-3 may still be a voter")
        self.install(4)
        self.assertEqual(identities(self.kubelet.claims()), claims)

    def test_an_install_refuses_storage_that_the_kept_claims_do_not_have(self) -> None:
        self.install(storage={"size": "1.5Ti"})
        self.deploy(storage={"size": "1.5Ti"})
        self.command("helm uninstall aqueduct")
        self.refuses("keep the size 1536Gi.*enlarge the claims", storage={"size": "2Ti"})
        self.refuses('keep the class "disks".*restore a backup', storage={"className": "fast"})
        self.deploy(storage={"size": "1Ti", "className": "disks"})

    def test_claims_that_never_had_a_volume_can_make_way_for_another_class(self) -> None:
        self.deploy(storage={"className": "typo"})
        self.until("all claims exist", lambda: len(self.kubelet.claims()) == 3)
        self.command("helm uninstall aqueduct")
        self.refuses("pending and has no data", storage={"className": "disks"})
        self.until("the pods are gone", lambda: not self.kubelet.pods())
        self.command("kubectl delete pvc data-aqueduct-0 data-aqueduct-1 data-aqueduct-2")
        self.install(storage={"className": "disks"})

    def test_a_wrong_first_install_can_be_corrected_and_keeps_its_claims(self) -> None:
        self.kubelet.failing = set(pods(0, 1, 2))
        self.deploy(image={"tag": "wrong"})
        self.settle(0)
        claims = identities(self.kubelet.claims())
        self.deploy(image={"tag": "right"}, tls={"enabled": True})
        self.settle(0, updated=1)
        self.command("helm uninstall aqueduct")
        self.until("the pods are gone", lambda: not self.kubelet.pods())
        self.kubelet.failing = set()
        self.install(image={"tag": "right"}, tls={"enabled": True})
        self.assertEqual(set(map(image, self.kubelet.pods().values())), {"aqueduct:right"})
        self.assertEqual(identities(self.kubelet.claims()), claims)

    def test_storage_and_the_cluster_token_cannot_change(self) -> None:
        storage = {"size": "20480Mi"}
        self.install(storage=storage)
        self.refuses("storage.size cannot change.*Keep 20Gi", storage={"size": "30Gi"})
        self.refuses("storage.className cannot change", storage={"className": "fast"})
        for name, token in (("aqueduct-tokens", "old"), ("copy", "old"), ("fresh", "new")):
            secret = {"metadata": {"name": name}, "stringData": {"cluster.token": token}}
            self.api.send("POST", f"{self.kubelet.path}/secrets", secret)
        self.refuses("fresh lacks the cluster.token", tokens={"secretName": "fresh"})
        self.deploy(storage=storage, tokens={"secretName": "copy"})

    def test_tls_goes_on_and_off_only_by_way_of_both_kinds(self) -> None:
        self.install()
        self.refuses("tls.enabled changes.*acceptPlain", tls={"enabled": True})
        self.install(tls={"enabled": True, "acceptPlain": True})
        self.install(tls={"enabled": True})
        self.refuses("tls.enabled changes.*acceptPlain")

    def test_stopped_nodes_make_way_for_the_maintenance_pod_and_start_again(self) -> None:
        self.install()
        self.command("kubectl scale statefulset aqueduct --replicas=0")
        self.settle(0)
        flags = (f"--namespace={self.namespace}", "--show-only=templates/maintenance.yaml")
        pod = helm("template", "aqueduct", *flags, maintenance=1)
        self.command("kubectl apply -f -", stdin=pod)
        self.until("it runs", lambda: is_ready(self.kubelet.pods()["aqueduct-maintenance"]))
        self.command("kubectl delete pod aqueduct-maintenance --wait=false")
        self.until("it is gone", lambda: not self.kubelet.pods())
        before = identities(self.kubelet.claims())
        self.command("kubectl delete pvc data-aqueduct-0 data-aqueduct-2")
        self.deploy("--force-conflicts")
        self.settle(3)
        kept = before.items() & identities(self.kubelet.claims()).items()
        self.assertEqual(list(dict(kept)), ["data-aqueduct-1"])

    def test_a_cluster_of_the_released_manifest_takes_the_new_one_and_then_the_chart(self) -> None:
        released = Path(__file__).with_name("aqueduct-0.4.0.yaml")
        self.command("kubectl apply -f -", stdin=released.read_text())
        self.settle(3)
        self.kubelet.fewest_ready = 3
        claims = identities(self.kubelet.claims())
        manifest = ROOT / "deploy/kubernetes/aqueduct.yaml"
        plain = re.sub(r"#(- .*(TLS_MODE|tcp://))", r"\1", manifest.read_text())
        self.command("kubectl apply -f -", stdin=plain)
        self.settle(3)
        self.deploy("--take-ownership", "--force-conflicts")
        self.settle(3)
        self.assert_restarted_in_turn(2, 1, 0, fewest_ready=2)
        self.deploy("--force-conflicts", replicas=4, image={"tag": "new"})
        self.settle(4)
        self.assertLess(claims.items(), identities(self.kubelet.claims()).items())
        self.deploy("--force-conflicts", replicas=4, updateStrategy="OnDelete")

    def test_the_monitor_finds_every_pod_and_the_alerts_see_only_their_release(self) -> None:
        for kind in ("ServiceMonitor", "PrometheusRule"):
            self.define(kind, "monitoring.coreos.com")
        labels = {"release": "prometheus"}
        monitoring = {"enabled": True, "labels": labels, "omitAlerts": ["AqueductJobStuck"]}
        self.deploy(monitoring=monitoring, tls={"enabled": True})
        monitor = self.objects(MONITORING, "servicemonitors")["aqueduct"]
        self.assertEqual(monitor["metadata"]["labels"]["release"], "prometheus")
        selector = ",".join(map("=".join, monitor["spec"]["selector"]["matchLabels"].items()))
        services = self.objects("/api/v1", f"services?labelSelector={selector}")
        self.assertEqual(list(services), ["aqueduct-nodes"])
        [endpoint] = monitor["spec"]["endpoints"]
        self.assertEqual(endpoint["scheme"], "https")
        self.assertEqual(endpoint["authorization"]["credentials"]["name"], "aqueduct-monitor")
        self.assertEqual(endpoint["tlsConfig"]["serverName"], f"aqueduct.{self.namespace}.svc")

        job = endpoint["relabelings"][0]["replacement"]
        self.assertRegex(job, "^aqueduct")
        groups = self.objects(MONITORING, "prometheusrules")["aqueduct"]["spec"]["groups"]
        rules = [rule for group in groups for rule in group["rules"]]
        source = (ROOT / "deploy/monitoring/alerts.yml").read_text()
        alerts = re.findall(r"alert: (\w+)", source)
        alerts.remove("AqueductJobStuck")
        self.assertEqual([rule["alert"] for rule in rules], alerts)
        for rule in rules:
            self.assertIn(json.dumps(rule["annotations"]["summary"]), source)
            selectors = re.findall(r'\b(?:aqueduct_\w+|up)\b(\{job="[^"]*")?', rule["expr"])
            self.assertEqual(set(selectors), {f'{{job="{job}"'}, rule["expr"])
            self.assertNotIn("}{", rule["expr"])

    def define(self, kind: str, group: str) -> None:
        """Lets the API server store a further kind, without its schema."""
        plural = f"{kind.lower()}s"
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True}
        definition = {
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
            },
        }
        self.api.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        listing = f"kubectl api-resources --api-group={group}"
        self.until(f"{kind} is known", lambda: plural in self.command(listing))
