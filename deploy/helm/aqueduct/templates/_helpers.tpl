{{/* The name of the release's objects. */}}
{{- define "aqueduct.name" -}}
{{- $prefix := .Values.nameOverride | default "aqueduct" }}
{{- $usual := ternary .Release.Name (printf "%s-%s" $prefix .Release.Name) (hasPrefix $prefix .Release.Name) }}
{{- .Values.fullnameOverride | default $usual }}
{{- end }}

{{- define "aqueduct.namespace" -}}
{{ .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{/* The metadata of an object. It takes a list: the context, the end of the name, and further labels and annotations. */}}
{{- define "aqueduct.metadata" -}}
{{- $ := first . }}
{{- $more := last . }}
{{- $ofHelm := dict
  "app.kubernetes.io/instance" $.Release.Name
  "app.kubernetes.io/version" $.Chart.AppVersion
  "app.kubernetes.io/managed-by" $.Release.Service
  "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" | trunc 63)
}}
{{- $labels := merge (include "aqueduct.label" $ | fromYaml) (default dict $more.labels) (default dict $.Values.commonLabels) $ofHelm -}}
metadata:
  name: {{ print (include "aqueduct.name" $) (index . 1) | toYaml }}
  namespace: {{ include "aqueduct.namespace" $ | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
  {{- with merge dict (default dict $more.annotations) (default dict $.Values.commonAnnotations) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/*
The metadata of the pods. It takes a list: the context, and the end of their name label.
It has no version, which would restart the nodes at every change of the chart.
*/}}
{{- define "aqueduct.podMetadata" -}}
{{- $ := first . }}
{{- $name := dict "app.kubernetes.io/name" (print (include "aqueduct.name" $) (last .)) }}
{{- $instance := dict "app.kubernetes.io/instance" $.Release.Name -}}
metadata:
  labels:
    {{- merge $name (default dict $.Values.podLabels) (default dict $.Values.commonLabels) $instance | toYaml | nindent 4 }}
  {{- with merge dict (default dict $.Values.podAnnotations) (default dict $.Values.commonAnnotations) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* Whether Helm can ask the cluster. Under `helm template`, lookup gives not even an empty list. */}}
{{- define "aqueduct.seesCluster" -}}
{{ if lookup "v1" "PersistentVolumeClaim" (include "aqueduct.namespace" .) "" }}true{{ end }}
{{- end }}

{{/* Whether the pods leave their user to the platform. Existing nodes keep theirs, because it owns their files. */}}
{{- define "aqueduct.platformChoosesUser" -}}
{{- $given := dig "platformChoosesUser" "auto" .Values.AsMap }}
{{- $name := include "aqueduct.name" . }}
{{- $namespace := include "aqueduct.namespace" . }}
{{- if kindIs "bool" $given }}
  {{- ternary "true" "" $given }}
{{- else if and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (include "aqueduct.seesCluster" .) }}
  {{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- if and (not $set) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
    {{- fail "The claims of an earlier install exist, and the chart cannot tell who owns their files. Set platformChoosesUser to true if OpenShift chose the user, and to false if it was 10001." }}
  {{- end }}
  {{- dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $set | empty | ternary "true" "" }}
{{- end }}
{{- end }}

{{/*
The one label that selects a release's pods. The selector of a StatefulSet cannot change, and that of
the plain manifest has always been this label alone. So its value tells the releases apart.
*/}}
{{- define "aqueduct.label" -}}
app.kubernetes.io/name: {{ include "aqueduct.name" . | toYaml }}
{{- end }}

{{- define "aqueduct.tokens" -}}
{{ .Values.tokens.secretName | default (printf "%s-tokens" (include "aqueduct.name" .)) }}
{{- end }}

{{- define "aqueduct.tls" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "aqueduct.name" .)) }}
{{- end }}

{{- define "aqueduct.monitor" -}}
{{ .Values.monitoring.secretName | default (printf "%s-monitor" (include "aqueduct.name" .)) }}
{{- end }}

{{/* The label `job` of the release's metrics. */}}
{{- define "aqueduct.job" -}}
{{ include "aqueduct.name" . }}/{{ include "aqueduct.namespace" . }}
{{- end }}

{{/* What the pods of the nodes and the maintenance pod have in common. */}}
{{- define "aqueduct.pod" -}}
# Services would add variables such as AQUEDUCT_PORT, which a node reads as settings.
enableServiceLinks: false
automountServiceAccountToken: false
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not (include "aqueduct.platformChoosesUser" .) }}
{{- $security = merge $security (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) }}
{{- end }}
# fsGroup opens the volume and the secrets to the node.
# Without OnRootMismatch, each start would open the node's private files to the group again.
securityContext:
  {{- include "aqueduct.overlay" (list $security .Values.podSecurityContext) | nindent 2 }}
{{- $shared := (.Values.global).imagePullSecrets | default list }}
{{- $secrets := list }}
{{- range concat (default list .Values.image.pullSecrets) (ternary $shared (list $shared) (kindIs "slice" $shared)) }}
  {{- if not (kindIs "map" .) }}
    {{- $secrets = append $secrets . }}
  {{- else if and . (not (hasKey . "name")) }}
    {{- fail (printf "An entry of global.imagePullSecrets has the keys %v. Give the secret's name, or {name: NAME}." (keys . | sortAlpha)) }}
  {{- else }}
    {{- $secrets = append $secrets .name }}
  {{- end }}
{{- end }}
{{- with compact $secrets | uniq }}
imagePullSecrets:
  {{- range . }}
  {{- include "aqueduct.checkText" (list "The name of a pull secret" .) }}
  {{- if regexMatch "[][, ]" (toString .) }}
    {{- fail (printf "The pull secret %s is not the name of a secret. Give a list of names, such as {a,b} with --set." (toJson .)) }}
  {{- end }}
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
{{- $tag := ternary "" (toString .Values.image.tag) (kindIs "invalid" .Values.image.tag) | default .Chart.AppVersion | trimPrefix "@" }}
{{- $resources := deepCopy .Values.resources }}
{{- with dig "limits" "memory" "" $resources }}
{{- $resources = merge $resources (dict "requests" (dict "memory" .)) }}
{{- end }}
{{- $repository := .Values.image.repository }}
{{- if and (.Values.global).imageRegistry (not (regexMatch "^(localhost|[^/]*[.:][^/]*)/" $repository)) }}
{{- $repository = printf "%s/%s" (trimSuffix "/" .Values.global.imageRegistry) $repository }}
{{- end }}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ print $repository (ternary "@" ":" (regexMatch "^sha[0-9]+:" $tag)) $tag | toYaml }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
resources:
  {{- toYaml $resources | nindent 2 }}
securityContext:
  {{- include "aqueduct.overlay" (list $security .Values.securityContext) | nindent 2 }}
{{- end }}

{{/* Takes two maps, and replaces the fields of the first by those of the second. `merge` would ignore false and 0. */}}
{{- define "aqueduct.overlay" -}}
{{- range $key, $value := last . }}
{{- $_ := set (first $) $key $value }}
{{- end }}
{{- toYaml (first .) }}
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
