{{- if not (kindIs "invalid" .Values.maintenance) }}
# A pod with the volume of one stopped node, for `restore`, `recover` and the dumps.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "aqueduct.name" . }}-maintenance
spec:
  {{- include "aqueduct.pod" . | nindent 2 }}
  restartPolicy: Never
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: aqueduct
      {{- include "aqueduct.container" . | nindent 6 }}
      command: [sleep, infinity]
      volumeMounts:
        - {name: data, mountPath: /var/lib/aqueduct}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ include "aqueduct.name" . }}-{{ .Values.maintenance }}}
    - name: tmp
      emptyDir: {}
{{- end }}
