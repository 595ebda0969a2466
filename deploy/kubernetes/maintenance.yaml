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
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    # Opens the volume and the secrets to the node.
    fsGroup: 10001
    # Otherwise each start would open the node's private files to the group again.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  restartPolicy: Never
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: aqueduct
      image: aqueduct:0.6.0
      resources:
        limits:
          memory: 1Gi
        requests:
          cpu: 500m
          memory: 1Gi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      command: [sleep, infinity]
      volumeMounts:
        - {name: data, mountPath: /var/lib/aqueduct}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-aqueduct-0}
    - name: tmp
      emptyDir: {}
