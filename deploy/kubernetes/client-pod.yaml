# A pod that signs in with its service account, and has no secret of Aqueduct; see docs/operate/service-tokens.md.
# It expects the release `aqueduct` in the namespace `events`, and is to be made in the namespace `shop`.
apiVersion: v1
kind: ServiceAccount
metadata: {name: billing}
---
apiVersion: v1
kind: Pod
metadata: {name: billing}
spec:
  serviceAccountName: billing
  # The usual token is for Kubernetes itself, and Aqueduct refuses its audience.
  automountServiceAccountToken: false
  enableServiceLinks: false
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: billing
      # Put your own program here, and give its client the same token file.
      image: registry.example.com/aqueduct:VERSION
      args: [user, whoami]
      env:
        - {name: AQUEDUCT_SERVERS, value: aqueduct.events.svc}
        - {name: AQUEDUCT_TOKEN_FILE, value: /var/run/aqueduct/token}
        - {name: AQUEDUCT_CA_FILE, value: /var/run/aqueduct/ca.crt}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      # No subPath, with which a renewed token would never reach the program.
      volumeMounts:
        - {name: aqueduct, mountPath: /var/run/aqueduct, readOnly: true}
  volumes:
    - name: aqueduct
      projected:
        sources:
          - serviceAccountToken: {audience: aqueduct, expirationSeconds: 3600, path: token}
          # The public certificate of the nodes' CA, under the key ca.crt.
          - configMap: {name: aqueduct-ca}
