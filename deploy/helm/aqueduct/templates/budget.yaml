apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "aqueduct.name" . }}
  labels:
    {{ include "aqueduct.label" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{ include "aqueduct.label" . }}
