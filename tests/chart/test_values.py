"""What the chart makes of its values, without a cluster."""

import re
import unittest

from programs import CHART, HOME, ROOT, Failed, Json, helm, run

# Values, and what their refusal says.
REFUSED: list[tuple[Json, str]] = [
    ({"replicas": 2}, "replicas is 2.*Set at least 3"),
    ({"replicas": 0}, "replicas is 0.*Set at least 3"),
    ({"replica": 5}, "'replica' not allowed"),
    ({"tls": {"enable": True}}, "'enable' not allowed"),
    ({"resources": {"limit": {"memory": "2Gi"}}}, "'limit' not allowed"),
    ({"persistence": {"enabled": False}}, "'persistence' not allowed"),
    ({"storage": None}, "missing property 'storage'"),
    ({"storage": {"size": "500Mi"}}, "storage.size is 500Mi.*at least 1Gi"),
    ({"resources": {"limits": {"memory": "0.2Gi"}}}, "memory is 0.2Gi.*at least 256Mi"),
    ({"tokens": {"cluster": "secret"}}, "'cluster' not allowed"),
    ({"settings": {"data_dir": "/tmp"}}, "data_dir cannot be set.*claim"),
    ({"settings": {"bootstrap": True}}, "bootstrap cannot be set.*second cluster"),
    ({"settings": {"initial_cluster": ["a"]}}, "initial_cluster cannot be set"),
    ({"settings": {"DATA_DIR": "/tmp"}}, "DATA_DIR is no setting"),
    ({"settings": {"rejion": "auto"}}, "rejion is no setting"),
    ({"terminationGracePeriodSeconds": 34}, "too short.*at least 35"),
    ({"preStopSeconds": 30}, "too short.*at least 55"),
    ({"settings": {"shutdown_grace_ms": 10001}}, "too short.*at least 41"),
    ({"podLabels": {"app.kubernetes.io/name": "other"}}, "podLabels has"),
    ({"monitoring": {"enabled": True, "omitAlerts": ["Typo"]}}, "Typo, which is no alert"),
]


class Values(unittest.TestCase):
    def test_the_plain_manifests_are_what_scripts_manifests_generates(self) -> None:
        run(ROOT / "scripts/manifests", HOME)
        for name in ("aqueduct.yaml", "maintenance.yaml"):
            committed = (ROOT / "deploy/kubernetes" / name).read_text()
            self.assertEqual(committed, (HOME / name).read_text(), "run scripts/manifests")

    def test_the_chart_passes_helms_lint(self) -> None:
        self.assertIn("0 chart(s) failed", run("helm", "lint", "--strict", CHART))

    def test_dangerous_and_misspelt_values_are_refused(self) -> None:
        for values, message in REFUSED:
            with self.subTest(values), self.assertRaisesRegex(Failed, message):
                helm("template", "aqueduct", **values)

    def test_a_name_for_which_kubernetes_makes_no_pods_is_refused(self) -> None:
        for name in ("a.b", "x" * 44):
            with self.subTest(name), self.assertRaisesRegex(Failed, "Choose another name"):
                helm("template", name)

    def test_the_chart_knows_exactly_the_settings_of_the_manual(self) -> None:
        manual = (ROOT / "docs/reference/settings.md").read_text()
        cells = " ".join(re.findall(r"^\| (`.*?) \|", manual, re.MULTILINE))
        checks = (CHART / "templates/_check-values.tpl").read_text()
        lists = re.findall(r'^  "([a-z_ ]+)"$|`(audit_interval[^`]+)`', checks, re.MULTILINE)
        known = " ".join(reserved + free for reserved, free in lists).split()
        self.assertCountEqual(known, re.findall(r"\w+", cells))

    def test_settings_become_variables_that_a_node_can_read(self) -> None:
        settings = {
            "cluster_name": "shop: main",
            "event_records_max": 2_000_000,
            "stay_if_overloaded": True,
            "webhook_allow": ["a.example.com", "10.1.0.0/16"],
        }
        text = helm("template", "aqueduct", settings=settings)
        found = re.findall(r"name: AQUEDUCT_(\w+), value: (.*)}", text)
        self.assertEqual(
            [value for name, value in found if name.lower() in settings],
            ['"shop: main"', '"2000000"', '"true"', '"a.example.com,10.1.0.0/16"'],
        )
