# A pod with the volume of one stopped node, for `restore`, `recover` and the dumps; see docs/operate/containers.md.
# Give it the image of the nodes, and the claim of the node in question.
apiVersion: v1
kind: Pod
metadata:
  name: aqueduct-maintenance
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: aqueduct
      image: aqueduct:0.5.0
      command: [sleep, infinity]
      resources:
        requests: {cpu: 500m, memory: 1Gi}
        limits: {memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/aqueduct}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-aqueduct-0}
    - name: tmp
      emptyDir: {}
