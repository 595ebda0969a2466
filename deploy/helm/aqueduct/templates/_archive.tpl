{{/* Refuses values with which the archiver would not start, or would write to no lasting place. */}}
{{- define "aqueduct.checkArchive" }}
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

{{/* The next three take the values under archive. They let the archiver and the maintenance pod reach the archive. */}}

{{/* This one ends inside the list env, which the caller may continue. */}}
{{- define "aqueduct.archiveEnv" -}}
{{- with .secretName -}}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{ end -}}
env:
  - {name: ARCHIVE_URL, value: {{ .url | replace "$" "$$" | quote }}}
  {{- with .region }}
  - {name: AWS_REGION, value: {{ quote . }}}
  {{- end }}
  {{- with .endpoint }}
  - {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
  {{- end }}
  {{- if .caSecretName }}
  - {name: SSL_CERT_FILE, value: /etc/aqueduct/store/ca.crt}
  {{- end }}
{{- end }}

{{- define "aqueduct.archiveMounts" }}
{{- if .claimName }}
- {name: archive, mountPath: /archive}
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
{{- with .caSecretName }}
- name: store
  secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
