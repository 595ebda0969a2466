{{- $service := .Values.service | default dict -}}
# For clients: leads to the nodes that are ready.
apiVersion: v1
kind: Service
{{ include "aqueduct.metadata" (list . "" (dict "annotations" $service.annotations)) }}
spec:
  {{- with $service.type }}
  type: {{ . }}
  {{- end }}
  {{- with $service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{ include "aqueduct.label" . }}
  ports:
    - {name: client, port: 7400}
    - {name: admin, port: 7402}
    - {name: http, port: 7403}
---
# Gives each pod its name.
apiVersion: v1
kind: Service
{{ include "aqueduct.metadata" (list . "-nodes" (dict "labels" (dict "app.kubernetes.io/component" "nodes"))) }}
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector:
    {{ include "aqueduct.label" . }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: admin, port: 7402}
    - {name: http, port: 7403}
