{{- if .Values.monitoring.enabled }}
{{- $name := include "aqueduct.name" . }}
{{- $labels := dict "labels" .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "aqueduct.metadata" (list . "" $labels) }}
spec:
  # The service that also lists the pods that are not ready.
  selector:
    matchLabels:
      {{ include "aqueduct.label" . }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: {{ .Values.monitoring.interval }}
      authorization:
        credentials: {name: {{ include "aqueduct.monitor" . | quote }}, key: token}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        # Prometheus dials a pod's address, which no certificate names.
        serverName: {{ $name }}.{{ include "aqueduct.namespace" . }}.svc
        ca:
          secret: {name: {{ include "aqueduct.tls" . | quote }}, key: ca.crt}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "aqueduct.job" . }}}
        # A pod keeps its name, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
{{- $groups := (.Files.Get "alerts.yml" | fromYaml).groups }}
{{- /* The nodes know nothing of an archiver that has never worked, so only the chart can miss it. */}}
{{- range $groups }}
{{- if and (eq .name "aqueduct-archives") ($.Values.archive).url }}
{{- $missing := dict
  "alert" "AqueductArchiveLate"
  "expr" "max by (job) (max_over_time(aqueduct_leader[2m])) == 1 unless on (job) max_over_time(aqueduct_archive_lag_seconds[2m])"
  "for" "10m"
  "labels" (dict "severity" "warning" "archive" $.Values.archive.url)
  "annotations" (dict
    "summary" "{{ $labels.job }} has no archive, because its archiver has not begun one"
    "runbook" "docs/operate/alerts.md#aqueductarchivelate")
}}
{{- $_ := set . "rules" (append .rules $missing) }}
{{- end }}
{{- end }}
{{- /* Each rule sees only this release, whatever its name. Otherwise two releases would raise every alert twice. */}}
{{- $scoped := printf "${1}{job=%q}" (include "aqueduct.job" .) }}
{{- $unknown := .Values.monitoring.omitAlerts }}
{{- range $group := $groups }}
{{- $rules := list }}
{{- range .rules }}
{{- $unknown = without $unknown .alert }}
{{- if not (has .alert $.Values.monitoring.omitAlerts) }}
{{- $expr := regexReplaceAll `\b(aqueduct_\w+|up)\b` .expr $scoped | replace `{job=~"aqueduct.*"}` "" | replace "}{" "," }}
{{- $rules = append $rules (set . "expr" $expr) }}
{{- end }}
{{- end }}
{{- $_ := set $group "rules" $rules }}
{{- end }}
{{- with $unknown }}
{{- fail (printf "monitoring.omitAlerts names %s, which is no alert. docs/operate/alerts.md lists the alerts." (first .)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "aqueduct.metadata" (list . "" $labels) }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
