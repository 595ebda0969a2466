"""Runs an API server as an issuer of tokens, until the input ends. `tests/cluster/oidc` starts it.

It prints one line of JSON, with the settings of an `[[issuer]]` and some tokens.
"""

import json
import sys

from control_plane import ApiServer
from programs import HOME

ACCOUNTS = "/api/v1/namespaces/shop/serviceaccounts"


def main() -> None:
    server = ApiServer()
    server.send("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    for account in ("billing", "node"):
        server.send("POST", ACCOUNTS, {"metadata": {"name": account}})

    def token(account: str, *audiences: str) -> str:
        request = {"spec": {"audiences": audiences, "expirationSeconds": 3600}}
        answer = json.loads(server.send("POST", f"{ACCOUNTS}/{account}/token", request))
        return str(answer["status"]["token"])

    bearer_file = HOME / "bearer"
    bearer_file.write_text(token("node"))
    description = {
        "url": server.url,
        "jwks_url": f"{server.url}/openid/v1/jwks",
        "ca_file": str(HOME / "cert.pem"),
        "bearer_file": str(bearer_file),
        "tokens": {
            "billing": token("billing", "aqueduct"),
            "other_account": token("node", "aqueduct"),
            "other_audience": token("billing"),
        },
    }
    print(json.dumps(description), flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
