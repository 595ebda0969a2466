{{/* Refuses values with which the archiver would not start, or would write to no lasting place. */}}
{{- define "aqueduct.checkArchive" }}
{{- if and .keySecretName .noEncryption }}
  {{- fail "archive.keySecretName and archive.noEncryption contradict each other. Set only one." }}
{{- end }}
{{- if regexMatch "^s3://[A-Za-z0-9._-]+(/[^?]*)?$" .url }}
  {{- if not (or .secretName .cloudCredentials) }}
    {{- fail "archive.url is a bucket, which needs keys. Set archive.secretName, or archive.cloudCredentials." }}
  {{- end }}
{{- else if regexMatch "^file:/archive(/|$)" (ternary (clean .url) "" (hasPrefix "file:///" .url)) }}
  {{- if not .claimName }}
    {{- fail "archive.url is a directory, which needs a volume. Set archive.claimName." }}
  {{- end }}
{{- else }}
  {{- /* The URL is not repeated, because it may hold a key by mistake. */}}
  {{- fail "archive.url must be s3://BUCKET/PREFIX without keys, or file:///archive/DIR, because the claim is mounted at /archive." }}
{{- end }}
{{- end }}

{{/* The next three let the archiver and the maintenance pod reach the archive. */}}

{{/* This one takes all values. It ends inside the list env, which the caller may continue. */}}
{{- define "aqueduct.archiveEnv" -}}
{{- $own := dict "ARCHIVE_URL" (replace "$" "$$" .archive.url) "AWS_REGION" .archive.region "AWS_ENDPOINT_URL" .archive.endpoint
  "ARCHIVE_KEY_FILE" (and .archive.keySecretName "/etc/aqueduct/archive/archive.key")
  "SSL_CERT_FILE" (and .archive.caSecretName "/etc/aqueduct/store/ca.crt") }}
{{- with .archive.secretName -}}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{ end -}}
env:
  {{- range $name, $value := $own }}
  {{- with $value }}
  - {name: {{ $name }}, value: {{ quote . }}}
  {{- end }}
  {{- end }}
  {{- range .extraEnv }}
  {{- if not (get $own .name) }}
  {{- list . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* These two take the values under archive. */}}
{{- define "aqueduct.archiveMounts" }}
{{- if .claimName }}
- {name: archive, mountPath: /archive}
{{- end }}
{{- if .keySecretName }}
- {name: archive-key, mountPath: /etc/aqueduct/archive, readOnly: true}
{{- end }}
{{- if .caSecretName }}
- {name: store, mountPath: /etc/aqueduct/store, readOnly: true}
{{- end }}
{{- end }}

{{- define "aqueduct.archiveVolumes" }}
{{- with .claimName }}
- name: archive
  persistentVolumeClaim: {claimName: {{ quote . }}}
{{- end }}
{{- with .keySecretName }}
- name: archive-key
  secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: archive.key, path: archive.key}]}
{{- end }}
{{- with .caSecretName }}
- name: store
  secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
