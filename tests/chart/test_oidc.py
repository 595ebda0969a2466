"""The issuers in the chart's values, and the file that the nodes get for them."""

import re
import textwrap
import unittest

import tomllib
from programs import HOME, ROOT, Failed, Json, helm

RULE: Json = {"when": {"groups": "ops"}, "user": "ops"}
ISSUER: Json = {"name": "a", "url": "https://a.example.com", "audiences": ["x"], "rules": [RULE]}
CONSOLE: Json = {"client_id": "x", "redirect_url": "https://aqueduct.example.com/"}
KUBERNETES: Json = {"issuer": "https://b.example.com", "rules": [RULE]}


def one_issuer(**changes: object) -> Json:
    return {"issuers": [ISSUER | changes]}


# The value of `oidc`, and what its refusal says.
REFUSED: list[tuple[Json, str]] = [
    (one_issuer(audience="x"), "'audience' not allowed"),
    (one_issuer(audiences=[]), "issuers/0/audiences"),
    (one_issuer(rules=[RULE | {"when": {}}]), "rules/0/when"),
    (one_issuer(rules=[RULE | {"when": {"sub": 1234}}]), "when/sub"),
    (one_issuer(rules=[RULE | {"user": "root"}]), "rules/0/user"),
    (one_issuer(console=CONSOLE | {"client_secret": "s"}), "'client_secret' not allowed"),
    (one_issuer(ca_file="/etc/aqueduct/oidc/ca.crt"), "secretName to a secret with the key ca.crt"),
    (one_issuer(name="kubernetes") | {"kubernetes": KUBERNETES}, "Two issuers have the name"),
    ({"issuers": [ISSUER, ISSUER | {"name": "b"}]}, "Two issuers have the url"),
    ({"issuers": [ISSUER | {"name": n, "url": n, "console": CONSOLE} for n in "ab"]}, "a and b"),
    (one_issuer(console=CONSOLE | {"client_id": "y"}), "Add that to the audiences"),
    ({"kubernetes": {"rules": [RULE]}}, "needs both issuer and rules"),
]


def issuers(*flags: str, **values: object) -> list[Json]:
    text = helm("template", "aqueduct", "--show-only=templates/oidc.yaml", *flags, **values)
    found: list[Json] = tomllib.loads(text.partition("oidc.toml: |\n")[2])["issuer"]
    return found


def example(page: str, language: str) -> str:
    text = (ROOT / "docs/operate" / page).read_text()
    [block] = re.findall(rf"```{language}\n(.*?) *```", text, re.DOTALL)
    return textwrap.dedent(block)


def issuers_of_example(page: str) -> list[Json]:
    (HOME / "oidc-values.yaml").write_text(example(page, "yaml"))
    return issuers("--values=oidc-values.yaml")


class Oidc(unittest.TestCase):
    def test_issuers_that_cannot_work_are_refused(self) -> None:
        for oidc, message in REFUSED:
            with self.subTest(oidc), self.assertRaisesRegex(Failed, message):
                helm("template", "aqueduct", oidc=oidc)

    def test_without_an_issuer_the_nodes_get_no_file_and_no_token_of_kubernetes(self) -> None:
        self.assertNotIn("oidc", helm("template", "aqueduct", oidc={"secretName": "s"}).lower())
        self.assertNotIn("serviceAccountToken", helm("template", "aqueduct", oidc=one_issuer()))

    def test_texts_booleans_and_nested_claims_in_a_rule_keep_their_values(self) -> None:
        rules = [
            {"when": {"https://example.com/a.b": 'R&D "é"\\\n', "c": {"d": True}}, "user": "u"}
        ]
        oidc = one_issuer(rules=rules, console=CONSOLE)
        self.assertEqual(issuers(oidc=oidc), oidc["issuers"])

    def test_the_values_for_people_in_the_manual_give_its_file(self) -> None:
        file = example("sign-in.md", "toml").replace("/etc/aqueduct/", "/etc/aqueduct/oidc/")
        self.assertEqual(issuers_of_example("sign-in.md"), tomllib.loads(file)["issuer"])

    def test_the_values_for_services_in_the_manual_fit_the_example_pod(self) -> None:
        [issuer] = issuers_of_example("service-tokens.md")
        pod = (ROOT / "deploy/kubernetes/client-pod.yaml").read_text()
        self.assertEqual(issuer["audiences"], re.findall(r"{audience: (\w+)", pod))
        [account] = re.findall(r"serviceAccountName: (\w+)", pod)
        self.assertEqual(
            issuer["rules"][0]["when"], {"sub": f"system:serviceaccount:shop:{account}"}
        )
