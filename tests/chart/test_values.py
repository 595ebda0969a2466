"""What the chart makes of its values, without a cluster."""

import json
import re
import shutil
import unittest

from programs import CHART, HOME, ROOT, Failed, Json, helm, run

# Values, and what their refusal says.
REFUSED: list[tuple[Json, str]] = [
    ({"replicas": 2}, "replicas is 2.*Set at least 3"),
    ({"replicas": 0}, "replicas is 0.*Set at least 3"),
    ({"replica": 5}, "'replica' not allowed"),
    ({"tls": {}}, "tls.enabled is not set.*aqueduct-tls.*in clear"),
    ({"tls": {"enable": True}}, "'enable' not allowed"),
    ({"resources": {"limit": {"memory": "2Gi"}}}, "'limit' not allowed"),
    ({"persistence": {"enabled": False}}, "'persistence' not allowed"),
    ({"storage": None}, "missing property 'storage'"),
    ({"storage": {"size": "500Mi"}}, "storage.size is 500Mi.*at least 1Gi"),
    ({"resources": {"limits": {"memory": "0.2Gi"}}}, "memory is 0.2Gi.*at least 256Mi"),
    ({"resources": {"requests": {"memory": "4Gi"}}}, "memory is 4Gi.*above the limit of 1Gi"),
    ({"resources": {"limits": {"cpu": 0.25}}}, "cpu is 500m.*above the limit of 0.25"),
    ({"image": {"repository": "r:5000/aq:0.5.0"}}, "Move that to image.tag"),
    ({"image": {"repository": "r/aq@sha256:1f"}}, "Move that to image.tag"),
    ({"image": {"repository": "oci://r/aq"}}, "image.repository is a URL. Remove oci://"),
    ({"global": {"imageRegistry": "https://r"}}, "imageRegistry is a URL. Remove https://"),
    ({"image": {"tag": 1.1}}, "image.tag must be text.*quotes"),
    ({"settings": {"sqs_account": 0o12345670123}}, "sqs_account must be text.*quotes"),
    ({"settings": {"log": False}}, "log must be text.*quotes"),
    ({"settings": {"shutdown_grace_ms": "1m"}}, "too short.*at least 90"),
    ({"settings": {"shutdown_grace_ms": "soon"}}, "is soon. Give milliseconds"),
    ({"settings": {"shutdown_grace_ms": -1}}, "is -1. Give milliseconds"),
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
    ({"commonLabels": {"app.kubernetes.io/name": "other"}}, "commonLabels has"),
    ({"extraEnv": [{"name": "AQUEDUCT_BOOTSTRAP"}]}, "extraEnv has AQUEDUCT_BOOTSTRAP"),
    ({"extraEnv": [{"name": "POD"}]}, "extraEnv has POD, which is the chart's"),
    ({"extraEnv": [{"name": name} for name in "ABA"]}, "extraEnv has A twice"),
    ({"extraEnv": [{"name": "A", "value": 5}]}, "extraEnv/0/value"),
    ({"securityContext": {"enabled": True}}, "'enabled'"),
    ({"podSecurityContext": {"runAsUser": "1001"}}, "podSecurityContext/runAsUser"),
    ({"fullnameOverride": "1st"}, "must begin with a letter"),
    ({"fullnameOverride": "a-"}, "not end with a hyphen"),
    ({"image": {"pullSecrets": [{"name": 12345678}]}}, "pull secret must be text"),
    ({"global": {"imagePullSecrets": [{"nam": "pull"}]}}, "imagePullSecrets has the keys .nam"),
    ({"global": {"imagePullSecrets": "a,b"}}, "not the name of a secret"),
    ({"monitoring": {"enabled": True, "omitAlerts": ["Typo"]}}, "Typo, which is no alert"),
    ({"archive": {"url": "s3://b/p"}}, "needs keys. Set archive.secretName"),
    ({"archive": {"url": "s3://id:key@b/p", "secretName": "s"}}, "without keys"),
    ({"archive": {"url": "file:///archive/a"}}, "needs a volume. Set archive.claimName"),
    ({"archive": {"url": "file:///tmp/a", "claimName": "c"}}, "mounted at /archive"),
    ({"archive": {"url": "file:///archive/../a", "claimName": "c"}}, "mounted at /archive"),
    (
        {"archive": {"url": "s3://b", "secretName": "s", "resources": {"limits": {"cpu": "50m"}}}},
        "archive.resources.requests.cpu is 100m.*above the limit of 50m",
    ),
    (
        {"archive": {"url": "s3://b", "keySecretName": "k", "noEncryption": True}},
        "contradict each other",
    ),
    ({"archive": {"keep": 7}}, "archive/keep"),
    ({"archive": {"keep": "7"}}, "archive/keep"),
    ({"archive": {"endpoint": "s3.example.com"}}, "archive/endpoint"),
]

# An argument of --set, and a part of what the chart then renders.
ACCEPTED = [
    ("image.repository=r:5000/aq,image.tag=1234567", "image: r:5000/aq:1234567\n"),
    ("image.tag=sha256:1f", "image: aqueduct@sha256:1f\n"),
    ("image.tag=1.0@sha256:1f", "image: aqueduct:1.0@sha256:1f\n"),
    ("resources.limits.memory=512Mi", "cpu: 500m\n              memory: 512Mi\n"),
    ("resources.requests.memory=300Mi", "cpu: 500m\n              memory: 300Mi\n"),
    ("global.imageRegistry=mirror.example.com", "image: mirror.example.com/aqueduct:"),
    ("global.imageRegistry=mirror,image.repository=r:5000/aq", "image: r:5000/aq:"),
    ("global.imageRegistry=[fd00::1]:5000", "image: '[fd00::1]:5000/aqueduct:"),
    ("image.pullSecrets[0].name=pull", '- name: "pull"'),
    ("image.pullSecrets={a,b},global.imagePullSecrets={a,c}", '"b"\n        - name: "c"'),
    ("global.imagePullSecrets=pull", '- name: "pull"'),
    ("global.imagePullSecrets={pull}", '- name: "pull"'),
    ("global.imagePullSecrets[0].name=pull", '- name: "pull"'),
    ("global.imagePullSecrets={,pull}", 'imagePullSecrets:\n        - name: "pull"'),
    ("fullnameOverride=on", 'app.kubernetes.io/name: "on"'),
    ("nameOverride=events", "serviceName: events-aqueduct-nodes"),
    ("nameOverride=events,monitoring.enabled=true", 'up{job="events-aqueduct/default"} == 0'),
    ("podSecurityContext.runAsUser=1000680000", "runAsUser: 1000680000"),
    ("securityContext.readOnlyRootFilesystem=false", "readOnlyRootFilesystem: false"),
    ("service.ipFamilyPolicy=PreferDualStack", "ipFamilyPolicy: PreferDualStack"),
    ("tls.enabled=false", ' - {name: AQUEDUCT_TLS_MODE, value: "off"}'),
    ("tls.enabled=true", ' #- {name: AQUEDUCT_TLS_MODE, value: "off"}'),
    ("monitoring.enabled=true", 'credentials: {name: "aqueduct-monitor", key: token}'),
    ("monitoring.enabled=true,monitoring.secretName=mine", 'credentials: {name: "mine", key'),
    ("archive.url=s3://b/p,archive.secretName=keys", "value: tcp://aqueduct-0."),
    ("archive.url=s3://b/p,archive.secretName=keys,tls.enabled=true", "value: tls://aqueduct-0."),
    ("storage.size=1.5Ti", "{storage: 1.5Ti}"),
    ("settings.shutdown_grace_ms=10s", 'GRACE_MS, value: "10s"'),
    ("settings.sqs_account=012345670123", 'ACCOUNT, value: "012345670123"'),
    ("settings.sqs_account=112345670123", 'ACCOUNT, value: "112345670123"'),
    ("settings.log=off", 'LOG, value: "off"'),
    ("settings.cluster_name=$(POD) $$", 'NAME, value: "$$(POD) $$$$"'),
    ("archive.url=s3://b/p,archive.secretName=keys", 'secretRef: {name: "keys"}'),
    ("archive.url=s3://b/p,archive.cloudCredentials=true", "- --cloud-credentials\n"),
    ("archive.url=s3://b,archive.secretName=s,archive.noEncryption=true", "- --no-encryption\n"),
    ("archive.url=file:///archive/a,archive.claimName=c,archive.keep=7d", "- --keep=7d\n"),
]

# With these values, the chart renders every kind of object.
ALL_OBJECTS: Json = {
    "maintenance": 0,
    "monitoring": {"enabled": True},
    "archive": {"url": "s3://b/p", "secretName": "keys"},
    "oidc": {"kubernetes": {"issuer": "i", "rules": [{"when": {"sub": "s"}, "user": "u"}]}},
}


class Values(unittest.TestCase):
    def test_the_plain_manifests_are_what_scripts_manifests_generates(self) -> None:
        run(ROOT / "scripts/manifests", HOME)
        for name in ("aqueduct.yaml", "maintenance.yaml"):
            committed = (ROOT / "deploy/kubernetes" / name).read_text()
            self.assertEqual(committed, (HOME / name).read_text(), "run scripts/manifests")

    def test_the_chart_has_a_current_copy_of_the_alerts(self) -> None:
        source = (ROOT / "deploy/monitoring/alerts.yml").read_text()
        self.assertEqual((CHART / "alerts.yml").read_text(), source, "run scripts/manifests")

    def test_the_chart_passes_helms_lint(self) -> None:
        self.assertIn("0 chart(s) failed", helm("lint", "--strict"))

    def test_dangerous_and_misspelt_values_are_refused(self) -> None:
        for values, message in REFUSED:
            with self.subTest(values), self.assertRaisesRegex(Failed, message):
                helm("template", "aqueduct", **values)

    def test_valid_values_keep_their_meaning(self) -> None:
        for argument, part in ACCEPTED:
            with self.subTest(argument):
                self.assertIn(part, helm("template", "aqueduct", "--set", argument))

    def test_each_object_has_the_namespace_and_the_common_labels_and_annotations(self) -> None:
        common = {"commonLabels": {"team": "shop"}, "commonAnnotations": {"owner": "sales"}}
        values = ALL_OBJECTS | common
        for flag in ("--namespace=staging", "--set=namespaceOverride=staging"):
            text = helm("template", "aqueduct", flag, **values)
            self.assertNotRegex(text.replace("//kubernetes.default.svc/", ""), "[./]default")
            for each in text.split("---\n")[1:]:
                self.assertIn('\n  namespace: "staging"\n', each)
                self.assertIn("\n    team: shop\n", each)
                self.assertIn("\n    owner: sales\n", each)

    def test_no_other_release_has_the_label_of_an_archiver(self) -> None:
        texts = [helm("template", name, **ALL_OBJECTS) for name in ("aqueduct", "aqueduct-archive")]
        first, second = (set(re.findall("app.kubernetes.io/name: (.*)", text)) for text in texts)
        self.assertEqual((len(first), first & second), (2, set()))

    def test_the_pods_name_no_user_where_the_platform_chooses_it(self) -> None:
        openshift = "--api-versions=security.openshift.io/v1"
        # Without the cluster, "auto" cannot rule out that nodes exist.
        for value, pods in [("auto", 3), (False, 3), (True, 0)]:
            text = helm("template", "aqueduct", openshift, platformChoosesUser=value, **ALL_OBJECTS)
            for field in ("runAsUser", "runAsGroup", "fsGroup"):
                self.assertEqual(text.count(f"{field}: "), pods, value)

    def test_a_larger_chart_can_have_it_twice_under_two_names_and_turn_it_off(self) -> None:
        parent = HOME / "shop"
        shutil.copytree(CHART, parent / "charts/aqueduct", symlinks=True)
        parts = [
            {"name": "aqueduct", "version": "*", "alias": name, "condition": f"{name}.enabled"}
            for name in ("jobs", "events", "unused")
        ]
        chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": parts}
        (parent / "Chart.yaml").write_text(json.dumps(chart))
        plain: Json = {"tls": {"enabled": False}}
        values = {
            "global": {"imageRegistry": "mirror.example.com", "other": 1},
            "jobs": ALL_OBJECTS | plain | {"enabled": True, "nameOverride": "jobs"},
            "events": plain | {"fullnameOverride": "events"},
            "unused": {"enabled": False},
        }
        text = run("helm", "template", "shop", parent, "--values=-", stdin=json.dumps(values))
        services = re.findall("serviceName: (.*)", text)
        self.assertCountEqual(services, ["jobs-shop-nodes", "events-nodes"])
        images = re.findall("image: (.*):", text)
        self.assertEqual(images, ["mirror.example.com/aqueduct"] * 4)
        only = "--show-only=charts/jobs/templates/maintenance.yaml"
        text = run("helm", "template", "shop", parent, only, "-f-", stdin=json.dumps(values))
        self.assertIn("name: jobs-shop-maintenance", text)
        with self.assertRaisesRegex(Failed, "both call their objects aqueduct-shop.*Override"):
            unnamed = dict.fromkeys(("jobs", "events", "unused"), plain)
            run("helm", "template", "shop", parent, "-f-", stdin=json.dumps(unnamed))

    def test_the_values_of_the_last_release_are_enough(self) -> None:
        """`helm upgrade --reuse-values` renders the chart without its newer defaults."""
        schema = json.loads((CHART / "values.schema.json").read_text())
        newer = dict.fromkeys(schema["properties"].keys() - schema["required"] - {"enabled"})
        del newer["global"]
        self.assertEqual(helm("template", "aqueduct", **newer), helm("template", "aqueduct"))

    def test_the_values_of_the_image_may_be_null(self) -> None:
        image = dict.fromkeys(["tag", "pullPolicy", "pullSecrets"])
        self.assertEqual(helm("template", "aqueduct", image=image), helm("template", "aqueduct"))

    def test_the_notes_warn_of_scrapes_that_are_too_rare_for_the_alerts(self) -> None:
        for interval, warns in [("60s", False), ("1m", False), ("61s", True), ("2m", True)]:
            monitoring = {"enabled": True, "interval": interval}
            text = helm("install", "aqueduct", "--dry-run=client", monitoring=monitoring)
            self.assertEqual("WARNING: monitoring.interval" in text, warns, interval)

    def test_a_setting_that_is_null_is_not_set(self) -> None:
        default = helm("template", "aqueduct")
        self.assertEqual(helm("template", "aqueduct", settings=None), default)
        for key in ("log", "cluster_name", "shutdown_grace_ms"):
            self.assertEqual(helm("template", "aqueduct", f"--set=settings.{key}=null"), default)

    def test_there_is_no_archiver_without_a_url(self) -> None:
        default = helm("template", "aqueduct", maintenance=0)
        self.assertNotIn("archive", default)
        for archive in (None, {"claimName": "c"}):
            self.assertEqual(helm("template", "aqueduct", maintenance=0, archive=archive), default)

    def test_an_alert_fires_for_an_archiver_that_has_never_worked(self) -> None:
        def series(name: str, values: str) -> Json:
            return {"series": f'aqueduct_{name}{{job="aqueduct/default"}}', "values": values}

        alert = {
            "exp_labels": {"severity": "warning", "job": "aqueduct/default", "archive": "s3://b/p"},
            "exp_annotations": {
                "summary": "aqueduct/default has no archive, because its archiver has not begun one",
                "runbook": "docs/operate/alerts.md#aqueductarchivelate",
            },
        }
        # The leader changes at minute 5, and the archiver begins at minute 20.
        history = [series("leader", "1x4 0 1x30"), series("archive_lag_seconds", "_x20 5x15")]
        only = "--show-only=templates/monitoring.yaml"
        for archive, alerts in [(ALL_OBJECTS["archive"], [alert]), (None, [])]:
            text = helm("template", "aqueduct", only, monitoring={"enabled": True}, archive=archive)
            [groups] = re.findall("\n  (groups:.*?)(?:\n---|$)", text, re.DOTALL)
            (HOME / "rules.yml").write_text(groups)
            checks = [
                {"alertname": "AqueductArchiveLate", "eval_time": time, "exp_alerts": firing}
                for time, firing in [("9m", []), ("10m", alerts), ("20m", []), ("35m", [])]
            ]
            case = {"interval": "1m", "input_series": history, "alert_rule_test": checks}
            cases = {"rule_files": ["rules.yml"], "tests": [case]}
            (HOME / "cases.yml").write_text(json.dumps(cases))
            run("promtool", "check", "rules", "--lint-fatal", "rules.yml")
            run("promtool", "test", "rules", "cases.yml")

    def test_the_pods_of_the_archive_get_extra_variables_unless_the_archive_sets_them(self) -> None:
        archive = {"url": "s3://b/p", "secretName": "keys", "caSecretName": "authority"}
        extra = [{"name": name, "value": f"my-{name}"} for name in ("OTHER", "SSL_CERT_FILE")]
        for name in ("archive", "maintenance"):
            only = f"--show-only=templates/{name}.yaml"
            text = helm("template", "a", only, maintenance=0, archive=archive, extraEnv=extra)
            self.assertEqual(re.findall("my-.*", text), ["my-OTHER"])
            self.assertIn("/etc/aqueduct/store/ca.crt", text)

    def test_the_archiver_and_the_maintenance_pod_reach_the_same_archive(self) -> None:
        archive = {
            "url": "s3://b/p",
            "secretName": "the-keys",
            "keySecretName": "the-key",
            "region": "the-region",
            "endpoint": "https://s3.example.com",
            "caSecretName": "the-authority",
            "serviceAccountName": "the-account",
            "claimName": "the-claim",
        }
        for name in ("archive", "maintenance"):
            only = f"--show-only=templates/{name}.yaml"
            text = helm("template", "aqueduct", only, maintenance=0, archive=archive)
            for value in archive.values():
                self.assertIn(f'"{value}"', text)

    def test_the_key_of_the_archive_is_mounted_where_it_is_named_and_no_node_gets_it(self) -> None:
        archive = {"url": "s3://b/p", "secretName": "keys", "keySecretName": "the-key"}
        text = helm("template", "aqueduct", maintenance=0, archive=archive)
        self.assertIn("- --key-file=$(ARCHIVE_KEY_FILE)\n", text)
        for part in (
            'ARCHIVE_KEY_FILE, value: "/etc/aqueduct/archive/archive.key"',
            "mountPath: /etc/aqueduct/archive,",
            'secretName: "the-key"',
        ):
            objects = [each for each in text.split("\n---") if part in each]
            kinds = [re.findall("\nkind: (.*)", each) for each in objects]
            self.assertEqual(sorted(kinds), [["Deployment"], ["Pod"]], part)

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
