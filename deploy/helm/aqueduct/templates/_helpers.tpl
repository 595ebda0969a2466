{{/* The name of the release's objects. */}}
{{- define "aqueduct.name" -}}
{{ if not (hasPrefix "aqueduct" .Release.Name) }}aqueduct-{{ end }}{{ .Release.Name }}
{{- end }}

{{/*
The one label that selects a release's pods. The selector of a StatefulSet cannot change, and that of
the plain manifest has always been this label alone. So its value tells the releases apart.
*/}}
{{- define "aqueduct.label" -}}
app.kubernetes.io/name: {{ include "aqueduct.name" . }}
{{- end }}

{{- define "aqueduct.tokens" -}}
{{ .Values.tokens.secretName | default (printf "%s-tokens" (include "aqueduct.name" .)) }}
{{- end }}

{{- define "aqueduct.tls" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "aqueduct.name" .)) }}
{{- end }}

{{/* The label `job` of the release's metrics. */}}
{{- define "aqueduct.job" -}}
{{ include "aqueduct.name" . }}/{{ .Release.Namespace }}
{{- end }}

{{/* What the pods of the nodes and the maintenance pod have in common. */}}
{{- define "aqueduct.pod" -}}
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
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ toYaml (dict $key $value) }}
{{- end }}
{{- end }}
{{- end }}

{{/* What their containers have in common. */}}
{{- define "aqueduct.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The bytes of a quantity such as 20Gi. */}}
{{- define "aqueduct.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 }}
{{- $number := regexFind "^[0-9.]+" . }}
{{- mulf $number (get $units (trimPrefix $number .)) | int64 }}
{{- end }}
