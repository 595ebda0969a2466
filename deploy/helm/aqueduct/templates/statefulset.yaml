{{- /* Null means "not set", for one setting or for all. */}}
{{- $settings := dict }}
{{- range $key, $value := .Values.settings }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- end }}
{{- $_ := set .Values "settings" $settings }}
{{- include "aqueduct.checkValues" . }}
{{- include "aqueduct.checkSettings" . }}
{{- include "aqueduct.checkCluster" . }}
{{- $name := include "aqueduct.name" . }}
{{- $label := include "aqueduct.label" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d.$(DOMAIN)" $name .) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "aqueduct.metadata" (list . "" dict) }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # The first pod alone never becomes ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
    # Kubernetes has filled this in where a manifest named no strategy. It would prevent a change to OnDelete.
    rollingUpdate: null
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{ $label }}
  volumeClaimTemplates:
    # Kubernetes adds the first two fields. Without them, tools that compare manifests see a difference for ever.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
  template:
    {{- include "aqueduct.podMetadata" (list . "") | nindent 4 }}
    spec:
      {{- include "aqueduct.pod" . | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # Covers preStop, the handover and the end of sessions. Add what you add to preStop or shutdown_grace_ms.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- if .Values.spread.oneNodePerMachine }}
        # A machine with two voters would take the majority with it.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{ $label }}
        {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if eq .Values.spread.zones "required" }}
          whenUnsatisfiable: DoNotSchedule
          # Of two zones, one would have a majority or half of the voters.
          minDomains: 3
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels:
              {{ $label }}
      containers:
        - name: aqueduct
          {{- include "aqueduct.container" . | nindent 10 }}
          args: [node]
          # The image sets the data directory and the listen addresses.
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            {{- if not (hasKey .Values.settings "cluster_name") }}
            # What the console calls this cluster. Change it if staging has the same namespace.
            - {name: AQUEDUCT_CLUSTER_NAME, value: $(NAMESPACE)}
            {{- end }}
            - {name: DOMAIN, value: {{ $name }}-nodes.$(NAMESPACE).svc}
            - {name: AQUEDUCT_ADVERTISE_HOST, value: $(POD).$(DOMAIN)}
            # All pods, so that empty ones never found a second cluster while another has data.
            - name: AQUEDUCT_INITIAL_CLUSTER
              value: {{ join "," $members }}
            - {name: AQUEDUCT_CLUSTER_TOKEN_FILE, value: /etc/aqueduct/tokens/cluster.token}
            - {name: AQUEDUCT_CLIENT_TOKEN_FILE, value: /etc/aqueduct/tokens/client.token}
            {{- if include "aqueduct.hasOidc" . }}
            - {name: AQUEDUCT_OIDC_FILE, value: /etc/aqueduct/oidc/oidc.toml}
            {{- end }}
            # For commands: kubectl exec {{ $name }}-0 -- aqueduct status
            - {name: AQUEDUCT_TOKEN_FILE, value: /etc/aqueduct/tokens/client.token}
            {{- $tls := ternary "#" "" (empty .Values.tls.enabled) }}
            {{- $plain := ternary "" "#" (empty .Values.tls.enabled) }}
            # A node needs one of the next two groups. The first is for TLS, with the secret {{ include "aqueduct.tls" . }}.
            {{ $tls }}- {name: AQUEDUCT_TLS_CERT_FILE, value: /etc/aqueduct/tls/tls.crt}
            {{ $tls }}- {name: AQUEDUCT_TLS_KEY_FILE, value: /etc/aqueduct/tls/tls.key}
            {{ $tls }}- {name: AQUEDUCT_TLS_CA_FILE, value: /etc/aqueduct/tls/ca.crt}
            {{ $tls }}- {name: AQUEDUCT_CA_FILE, value: /etc/aqueduct/tls/ca.crt}
            {{ $tls }}- {name: AQUEDUCT_SERVERS, value: $(POD).$(DOMAIN)}
            # With the second, tokens and events cross the network in clear.
            {{ $plain }}- {name: AQUEDUCT_TLS_MODE, value: "off"}
            {{ $plain }}- {name: AQUEDUCT_SERVERS, value: "tcp://$(POD).$(DOMAIN)"}
            {{- if and .Values.tls.enabled .Values.tls.acceptPlain }}
            - {name: AQUEDUCT_TLS_MODE, value: optional}
            {{- end }}
            {{- range $key, $value := .Values.settings }}
            {{- /* Kubernetes expands $(NAME), and reads $$ as $. */}}
            - {name: AQUEDUCT_{{ upper $key }}, value: {{ include "aqueduct.text" $value | replace "$" "$$" | quote }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: admin, containerPort: 7402}
            - {name: http, containerPort: 7403}
          # The service drops a deleted pod only after a while, and SIGTERM closes the ports at once.
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ quote .Values.preStopSeconds }}]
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
            {{- if include "aqueduct.hasOidc" . }}
            - {name: oidc, mountPath: /etc/aqueduct/oidc, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tokens
          secret: {secretName: {{ include "aqueduct.tokens" . | quote }}, defaultMode: 0440}
        - name: tls
          secret: {secretName: {{ include "aqueduct.tls" . | quote }}, defaultMode: 0440, optional: {{ not .Values.tls.enabled }}}
        {{- if include "aqueduct.hasOidc" . }}
        {{- include "aqueduct.oidcVolume" . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
