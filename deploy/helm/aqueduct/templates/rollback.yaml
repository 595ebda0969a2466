{{- /*
A rollback renders no template, so no check sees it, and it would take pods away that are still voters.
But it runs the hooks of its target. So a release has one immutable ConfigMap for each size below its own,
and its hook writes other data under the name for its own size. Kubernetes refuses that while a larger
release is installed. Unlike a Job, this needs no pod that runs.
*/}}
{{- $replicas := int .Values.replicas }}
{{- range $size := untilStep 3 (add1 $replicas | int) 1 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "aqueduct.name" $ }}-remove-nodes-before-a-rollback-to-{{ $size }}-replicas
  labels:
    {{ include "aqueduct.label" $ }}
  {{- if eq $size $replicas }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded
  {{- end }}
immutable: true
data:
  rollback: {{ ternary "allowed" "refused" (eq $size $replicas) }}
{{- end }}
