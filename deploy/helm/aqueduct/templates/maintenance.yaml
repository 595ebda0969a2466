{{- if not (kindIs "invalid" .Values.maintenance) }}
{{- $archive := ternary .Values.archive dict (not (empty (.Values.archive).url)) }}
# A pod with the volume of one stopped node, for `restore`, `recover` and the dumps.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "aqueduct.name" . }}-maintenance
  namespace: {{ include "aqueduct.namespace" . | quote }}
  {{- with .Values.commonLabels }}
  labels:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "aqueduct.pod" . | nindent 2 }}
  {{- with $archive.serviceAccountName | default .Values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  restartPolicy: Never
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: aqueduct
      {{- include "aqueduct.container" . | nindent 6 }}
      command: [sleep, infinity]
      {{- if $archive }}
      {{- include "aqueduct.archiveEnv" .Values | nindent 6 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/aqueduct}
        - {name: tmp, mountPath: /tmp}
        {{- with include "aqueduct.archiveMounts" $archive }}{{ trim . | nindent 8 }}{{ end }}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ include "aqueduct.name" . }}-{{ .Values.maintenance }}}
    - name: tmp
      emptyDir: {}
    {{- with include "aqueduct.archiveVolumes" $archive }}{{ trim . | nindent 4 }}{{ end }}
{{- end }}
