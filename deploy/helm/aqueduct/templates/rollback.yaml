{{- /*
A rollback renders no template, so no check sees it, and it would take pods away that are still voters.
But it runs the hooks of its target. So a release has one immutable ConfigMap for each size below its own,
and its hook writes other data under the name for its own size. Kubernetes refuses that while a larger
release is installed. Unlike a Job, this needs no pod that runs.

The output of `helm template` gets none of this. It has no rollback, and kubectl would take the hook for an object.
*/}}
{{- if include "aqueduct.seesCluster" . }}
{{- $replicas := int .Values.replicas }}
{{- range $size := untilStep 3 (add1 $replicas | int) 1 }}
{{- $hook := dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "hook-succeeded" }}
{{- $more := ternary (dict "annotations" $hook) dict (eq $size $replicas) }}
---
apiVersion: v1
kind: ConfigMap
{{ include "aqueduct.metadata" (list $ (printf "-remove-nodes-before-a-rollback-to-%d-replicas" $size) $more) }}
immutable: true
data:
  rollback: {{ ternary "allowed" "refused" (eq $size $replicas) }}
{{- end }}
{{- end }}
