{{- /* After `helm upgrade --reuse-values` from an older chart, there is no value archive. */}}
{{- if (.Values.archive).url }}
{{- $archive := .Values.archive }}
{{- include "aqueduct.checkArchive" $archive }}
{{- $name := include "aqueduct.name" . }}
{{- $servers := list }}
{{- range until (int .Values.replicas) }}
{{- $servers = append $servers (printf "%s://%s-%d.%s-nodes.%s.svc" (ternary "tcp" "tls" (empty $.Values.tls.enabled)) $name . $name (include "aqueduct.namespace" $)) }}
{{- end }}
{{- $container := dict "Chart" .Chart "Values" (set (pick .Values "image" "global" "securityContext") "resources" $archive.resources) -}}
apiVersion: apps/v1
kind: Deployment
{{ include "aqueduct.metadata" (list . "-archive" dict) }}
spec:
  replicas: 1
  # A second pod might wait for the claim for ever. The nodes keep the log while none runs.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}.archive
  template:
    # With the label of the nodes, the services and the disruption budget would take it for one.
    # The label has a dot, which the name of no other release can have.
    {{- include "aqueduct.podMetadata" (list . ".archive") | nindent 4 }}
    spec:
      {{- include "aqueduct.pod" . | nindent 6 }}
      {{- with $archive.serviceAccountName | default .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        # It has no port to probe, and outlasts outages by itself. The cluster reports its lag.
        - name: aqueduct
          {{- include "aqueduct.container" $container | nindent 10 }}
          args:
            - archive
            - run
            - $(ARCHIVE_URL)
            {{- with $archive.keep }}
            - --keep={{ . }}
            {{- end }}
            {{- if $archive.keySecretName }}
            - --key-file=$(ARCHIVE_KEY_FILE)
            {{- end }}
            {{- if $archive.noEncryption }}
            - --no-encryption
            {{- end }}
            {{- if $archive.cloudCredentials }}
            - --cloud-credentials
            {{- end }}
          {{- include "aqueduct.archiveEnv" .Values | nindent 10 }}
            - name: AQUEDUCT_SERVERS
              value: {{ join "," $servers }}
            - {name: AQUEDUCT_TOKEN_FILE, value: /etc/aqueduct/tokens/client.token}
            {{- if .Values.tls.enabled }}
            - {name: AQUEDUCT_CA_FILE, value: /etc/aqueduct/tls/ca.crt}
            {{- end }}
          volumeMounts:
            - {name: tokens, mountPath: /etc/aqueduct/tokens, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/aqueduct/tls, readOnly: true}
            {{- end }}
            {{- with include "aqueduct.archiveMounts" $archive }}{{ trim . | nindent 12 }}{{ end }}
      # It gets neither the cluster token nor the key of the nodes' certificate.
      volumes:
        - name: tokens
          secret:
            secretName: {{ include "aqueduct.tokens" . | quote }}
            defaultMode: 0440
            items: [{key: client.token, path: client.token}]
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "aqueduct.tls" . | quote }}
            defaultMode: 0440
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with include "aqueduct.archiveVolumes" $archive }}{{ trim . | nindent 8 }}{{ end }}
{{- end }}
