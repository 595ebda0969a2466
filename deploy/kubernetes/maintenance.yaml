# scripts/manifests generates this file from deploy/helm/aqueduct, whose values.yaml explains the choices.
# Give a copy the image of the nodes, and the claim of the node in question; see docs/operate/kubernetes.md.

# A pod with the volume of one stopped node, for `restore`, `recover` and the dumps.
apiVersion: v1
kind: Pod
metadata:
  name: aqueduct-maintenance
spec:
  # Services would add variables such as AQUEDUCT_PORT, which a node reads as settings.
  enableServiceLinks: false
  automountServiceAccountToken: false
  # fsGroup opens the volume and the secrets to the node.
  # Without OnRootMismatch, each start would open the node's private files to the group again.
  securityContext:
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 10001
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile:
      type: RuntimeDefault
  restartPolicy: Never
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: aqueduct
      image: aqueduct:0.7.0
      resources:
        limits:
          memory: 1Gi
        requests:
          cpu: 500m
          memory: 1Gi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      command: [sleep, infinity]
      volumeMounts:
        - {name: data, mountPath: /var/lib/aqueduct}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-aqueduct-0}
    - name: tmp
      emptyDir: {}
