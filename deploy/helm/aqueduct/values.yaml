# docs/operate/kubernetes.md says how to install the chart, and how to change a running cluster.

# The objects are called NAME: the release's name if that begins with "aqueduct", and otherwise aqueduct-RELEASE.
# Choose these three before the install. A later change makes a new, empty cluster.
# Replaces the word "aqueduct" in that rule.
nameOverride: ""
# Replaces NAME as a whole.
fullnameOverride: ""
# Empty: the release's namespace.
namespaceOverride: ""

# These go onto every object and every pod.
commonLabels: {}
commonAnnotations: {}

image:
  # Build the image yourself, and push it to a registry that your machines reach.
  # If this names no registry, global.imageRegistry is put before it.
  repository: aqueduct
  # A tag, or a digest such as sha256:1f0c... Empty: the chart's version.
  tag: ""
  # Empty: the default of Kubernetes.
  pullPolicy: ""
  # The names of the secrets for that registry. Those in global.imagePullSecrets are added.
  pullSecrets: []

# The number of nodes, at least 3. Three tolerate the loss of one, and five the loss of two.
replicas: 3

# The claim of each node. Neither value can change later. The claims outlive the release.
storage:
  # Room for three full channels at the default max_queue_bytes of 4GiB. Add 5Gi for each further
  # one, and any long history, or lower that limit: a short disk stops the publishes of all channels.
  size: 20Gi
  # Empty: the default class. Choose one whose volumes survive a restart of the machine.
  className: ""

# Publishes are refused while a node uses half of its limit on memory.
# The request for memory equals that limit, unless you give one.
# There is no limit on CPU, because a throttled node misses heartbeats.
resources:
  requests: {cpu: 500m}
  limits: {memory: 1Gi}

tokens:
  # Your secret with the keys cluster.token and client.token. Empty: NAME-tokens.
  # The chart never writes it, so no upgrade or rollback changes a token. All its keys appear
  # as files in /etc/aqueduct/tokens, for settings such as client_token_also_file.
  secretName: ""

tls:
  # There is no default. true needs the secret below. With false, tokens and events cross the network in clear.
  enabled: null
  # Take plain connections too, while a running cluster changes to TLS or back.
  acceptPlain: false
  # Your secret with the keys tls.crt, tls.key and ca.crt. Empty: NAME-tls.
  # All its keys appear as files in /etc/aqueduct/tls, for settings such as webhook_ca_file.
  secretName: ""

# Issuers whose JWTs the nodes accept; see docs/operate/sign-in.md and service-tokens.md. A change of issuers or rules
# needs no restart. The pods restart for the first issuer, for secretName, and when kubernetes is turned on or off.
oidc:
  # Each entry has the keys of an [[issuer]] in the setting oidc_file. For example:
  #   - name: company
  #     url: https://login.example.com
  #     audiences: [aqueduct]
  #     rules: [{when: {groups: ops}, user: ops}]
  #     console:
  #       client_id: aqueduct
  #       client_secret_file: /etc/aqueduct/oidc/client.secret
  #       redirect_url: https://aqueduct.example.com/
  issuers: []
  # Your secret, whose keys appear as files in /etc/aqueduct/oidc, for client_secret_file and ca_file. Empty: none.
  secretName: ""
  # The service accounts of this Kubernetes cluster. The nodes get a token of their own, to read its keys.
  kubernetes:
    # The field issuer of `kubectl get --raw /.well-known/openid-configuration`. Empty: they cannot sign in.
    issuer: ""
    # Such as [{when: {sub: "system:serviceaccount:shop:billing"}, user: billing}].
    rules: []
    # What the pods ask for. Give each release its own, if one must not accept the tokens that are meant for another.
    audience: aqueduct

# Further settings of the nodes, from docs/reference/settings.md. For example:
#   settings: {cluster_name: production, webhook_allow: [shop.example.com]}
# The default cluster_name is the namespace. Quote text that YAML takes for something else, such as "off" or "012".
settings: {}

# The service for clients.
service:
  # Empty: ClusterIP. Turn TLS on before you choose NodePort or LoadBalancer.
  type: ""
  annotations: {}
  # Empty: the cluster's first IP version. PreferDualStack gives it an address of each version.
  ipFamilyPolicy: ""

# true: the pods name no user or group, for a platform that assigns them and an fsGroup. false: they run as 10001.
# "auto" is true for a new install on OpenShift, except under `helm template`. Existing nodes keep their user.
platformChoosesUser: auto
# These replace single fields of the pods' and the containers' security contexts, such as runAsUser.
# The defaults meet the restricted Pod Security Standard.
podSecurityContext: {}
securityContext: {}

spread:
  # A machine with two voters can take the majority with it. Turn this off only for a trial.
  oneNodePerMachine: true
  # "preferred" spreads the pods evenly over zones where it can.
  # "required" needs three zones, and leaves a pod pending rather than spread them unevenly.
  zones: preferred

# These go into each pod as they are.
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Your service account. Empty: the namespace's default. The pods call Kubernetes only for oidc.kubernetes.
serviceAccountName: ""
# Further variables of the nodes, such as [{name: RUST_BACKTRACE, value: "1"}]. The pods that use the archive get
# them too. There, archive.url, keySecretName, region, endpoint and caSecretName take precedence over ARCHIVE_URL,
# ARCHIVE_KEY_FILE, AWS_REGION, AWS_ENDPOINT_URL and SSL_CERT_FILE. Those pods do not get extraVolumes, so put the
# store's CA into archive.caSecretName.
extraEnv: []

# Further volumes of the nodes, and where they are mounted.
extraVolumes: []
extraVolumeMounts: []

# How long a deleted pod still serves, so that the service and your load balancer can drop it.
preStopSeconds: 10
# At least preStopSeconds, plus the setting shutdown_grace_ms (5 s), plus 20 s for a slow disk.
terminationGracePeriodSeconds: 40

# "RollingUpdate" replaces one pod at a time, beginning with the last.
# With "OnDelete", a change reaches a pod only when you delete it.
updateStrategy: RollingUpdate

monitoring:
  # Makes a ServiceMonitor, and a PrometheusRule with the alerts. Both need the Prometheus Operator.
  enabled: false
  # Your secret with the key token, which holds the token of a user with the role monitor. Empty: NAME-monitor.
  secretName: ""
  # The labels by which your Prometheus selects those two, such as {release: prometheus}.
  labels: {}
  # The time between scrapes. Keep it at 1m or less, because some alerts compare the samples of two minutes.
  interval: 15s
  # The alerts to leave out, such as those that you define with other thresholds.
  omitAlerts: []

# The archiver of docs/operate/archive.md. It uses the client token.
archive:
  # s3://BUCKET/PREFIX, or file:///archive/DIR together with claimName. Empty: no archiver runs.
  url: ""
  # How far back a restore must reach, such as 7d or 36h. Empty: nothing is ever deleted.
  keep: ""
  # Your secret with the key archive.key, from `aqueduct archive keygen`, which encrypts the archive.
  # Keep a copy outside this cluster. An archive that was begun without a key takes none.
  keySecretName: ""
  # In place of keySecretName, begin an archive in a bucket in clear. A new bucket needs one of the two.
  noEncryption: false
  # Your secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  # All its keys become variables.
  secretName: ""
  # The bucket's region, such as eu-west-1.
  region: ""
  # The address of a store other than Amazon's, such as https://s3.example.com.
  # An address with http:// also needs the variable AWS_ALLOW_HTTP=true, in that secret or in extraEnv.
  endpoint: ""
  # Your secret with the key ca.crt, which the store is verified against. Empty: the public authorities.
  caSecretName: ""
  # In place of secretName, use the role that the cloud gives to the pod's service account or machine.
  cloudCredentials: false
  # Your service account with that role. Empty: that of the nodes.
  serviceAccountName: ""
  # Your claim for a directory. It is mounted at /archive, and the chart never deletes it.
  claimName: ""
  resources:
    requests: {cpu: 100m}
    limits: {memory: 512Mi}

# Only for `helm template`: the number of the pod whose claim the maintenance pod mounts.
maintenance: null
