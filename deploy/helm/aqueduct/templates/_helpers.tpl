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
{{- $tag := toString .Values.image.tag | default .Chart.AppVersion | trimPrefix "@" }}
{{- $resources := deepCopy .Values.resources }}
{{- with dig "limits" "memory" "" $resources }}
{{- $resources = merge $resources (dict "requests" (dict "memory" .)) }}
{{- end -}}
image: {{ .Values.image.repository }}{{ ternary "@" ":" (regexMatch "^sha[0-9]+:" $tag) }}{{ $tag }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
resources:
  {{- toYaml $resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The value of a quantity such as 20Gi or 500m, in thousandths, to which Kubernetes rounds it. */}}
{{- define "aqueduct.thousandths" -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 }}
{{- $number := regexFind "^[0-9.]+" (toString .) }}
{{- mulf $number (get $units (trimPrefix $number (toString .))) 1000 | int64 }}
{{- end }}

{{/* The bytes of a quantity such as 20Gi. */}}
{{- define "aqueduct.bytes" -}}
{{ div (include "aqueduct.thousandths" .) 1000 }}
{{- end }}

{{/* The text of a setting's value, as a node reads it. */}}
{{- define "aqueduct.text" -}}
{{- if kindIs "string" . }}{{ . }}
{{- else if kindIs "slice" . }}{{ join "," . }}
{{- /* Printed as it is, a million would become 1e+06. */}}
{{- else }}{{ toJson . }}
{{- end }}
{{- end }}
