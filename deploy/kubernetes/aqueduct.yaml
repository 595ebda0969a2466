# scripts/manifests generates this file from deploy/helm/aqueduct, whose values.yaml explains the choices.
# Three nodes on three machines, in any namespace. Edit a copy, and choose TLS or clear text; see docs/operate/kubernetes.md.

# For clients: leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: aqueduct
  labels:
    app.kubernetes.io/instance: aqueduct
    app.kubernetes.io/name: aqueduct
    app.kubernetes.io/version: 0.7.0
spec:
  selector:
    app.kubernetes.io/name: aqueduct
  ports:
    - {name: client, port: 7400}
    - {name: admin, port: 7402}
    - {name: http, port: 7403}
---
# Gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: aqueduct-nodes
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/instance: aqueduct
    app.kubernetes.io/name: aqueduct
    app.kubernetes.io/version: 0.7.0
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: aqueduct
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: admin, port: 7402}
    - {name: http, port: 7403}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: aqueduct
  labels:
    app.kubernetes.io/instance: aqueduct
    app.kubernetes.io/name: aqueduct
    app.kubernetes.io/version: 0.7.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: aqueduct
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: aqueduct
  labels:
    app.kubernetes.io/instance: aqueduct
    app.kubernetes.io/name: aqueduct
    app.kubernetes.io/version: 0.7.0
spec:
  replicas: 3
  serviceName: aqueduct-nodes
  # The first pod alone never becomes ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Kubernetes has filled this in where a manifest named no strategy. It would prevent a change to OnDelete.
    rollingUpdate: null
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: aqueduct
  volumeClaimTemplates:
    # Kubernetes adds the first two fields. Without them, tools that compare manifests see a difference for ever.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: aqueduct
        app.kubernetes.io/name: aqueduct
    spec:
      # Services would add variables such as AQUEDUCT_PORT, which a node reads as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # fsGroup opens the volume and the secrets to the node.
      # Without OnRootMismatch, each start would open the node's private files to the group again.
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      # Covers preStop, the handover and the end of sessions. Add what you add to preStop or shutdown_grace_ms.
      terminationGracePeriodSeconds: 40
      affinity:
        # A machine with two voters would take the majority with it.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: aqueduct
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: aqueduct
      containers:
        - name: aqueduct
          image: aqueduct:0.7.0
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [node]
          # The image sets the data directory and the listen addresses.
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # What the console calls this cluster. Change it if staging has the same namespace.
            - {name: AQUEDUCT_CLUSTER_NAME, value: $(NAMESPACE)}
            - {name: DOMAIN, value: aqueduct-nodes.$(NAMESPACE).svc}
            - {name: AQUEDUCT_ADVERTISE_HOST, value: $(POD).$(DOMAIN)}
            # All pods, so that empty ones never found a second cluster while another has data.
            - name: AQUEDUCT_INITIAL_CLUSTER
              value: aqueduct-0.$(DOMAIN),aqueduct-1.$(DOMAIN),aqueduct-2.$(DOMAIN)
            - {name: AQUEDUCT_CLUSTER_TOKEN_FILE, value: /etc/aqueduct/tokens/cluster.token}
            - {name: AQUEDUCT_CLIENT_TOKEN_FILE, value: /etc/aqueduct/tokens/client.token}
            # For commands: kubectl exec aqueduct-0 -- aqueduct status
            - {name: AQUEDUCT_TOKEN_FILE, value: /etc/aqueduct/tokens/client.token}
            # A node needs one of the next two groups. The first is for TLS, with the secret aqueduct-tls.
            #- {name: AQUEDUCT_TLS_CERT_FILE, value: /etc/aqueduct/tls/tls.crt}
            #- {name: AQUEDUCT_TLS_KEY_FILE, value: /etc/aqueduct/tls/tls.key}
            #- {name: AQUEDUCT_TLS_CA_FILE, value: /etc/aqueduct/tls/ca.crt}
            #- {name: AQUEDUCT_CA_FILE, value: /etc/aqueduct/tls/ca.crt}
            #- {name: AQUEDUCT_SERVERS, value: $(POD).$(DOMAIN)}
            # With the second, tokens and events cross the network in clear.
            #- {name: AQUEDUCT_TLS_MODE, value: "off"}
            #- {name: AQUEDUCT_SERVERS, value: "tcp://$(POD).$(DOMAIN)"}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: admin, containerPort: 7402}
            - {name: http, containerPort: 7403}
          # The service drops a deleted pod only after a while, and SIGTERM closes the ports at once.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "10"]
          # Commands, because httpGet would need another scheme with TLS.
          # A node listens only after it has verified its data, and a second attempt is no faster: one hour.
          startupProbe:
            exec:
              command: [aqueduct, health, --timeout, "4"]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          # Passes while a node waits for others. Two minutes, because it reopens its data after a full disk.
          livenessProbe:
            exec:
              command: [aqueduct, health, --timeout, "4"]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            exec:
              command: [aqueduct, health, --ready, --timeout, "4"]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          # No subPath, with which a changed secret would never reach the node.
          volumeMounts:
            - {name: data, mountPath: /var/lib/aqueduct}
            - {name: tokens, mountPath: /etc/aqueduct/tokens, readOnly: true}
            - {name: tls, mountPath: /etc/aqueduct/tls, readOnly: true}
      volumes:
        - name: tokens
          secret: {secretName: "aqueduct-tokens", defaultMode: 0440}
        - name: tls
          secret: {secretName: "aqueduct-tls", defaultMode: 0440, optional: true}
