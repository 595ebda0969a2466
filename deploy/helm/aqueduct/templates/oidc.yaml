{{- include "aqueduct.checkOidc" . }}
{{- if include "aqueduct.hasOidc" . }}
# The nodes reload this file, so the pods carry no checksum of it.
apiVersion: v1
kind: ConfigMap
{{ include "aqueduct.metadata" (list . "-oidc" dict) }}
data:
  oidc.toml: |
    {{- include "aqueduct.oidcFile" . | trim | nindent 4 }}
{{- end }}
