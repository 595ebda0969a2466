apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "aqueduct.metadata" (list . "" dict) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{ include "aqueduct.label" . }}
