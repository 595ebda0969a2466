# For clients: leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "aqueduct.name" . }}
  labels:
    {{ include "aqueduct.label" . }}
spec:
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
metadata:
  name: {{ include "aqueduct.name" . }}-nodes
  labels:
    {{ include "aqueduct.label" . }}
    app.kubernetes.io/component: nodes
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
