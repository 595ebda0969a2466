{{/* Whether the nodes trust any issuer. */}}
{{- define "aqueduct.hasOidc" -}}
{{ if or (.Values.oidc).issuers ((.Values.oidc).kubernetes).issuer }}true{{ end }}
{{- end }}

{{/* Writes a value as TOML, on one line. JSON's strings, booleans and lists of them are valid there. */}}
{{- define "aqueduct.tomlValue" -}}
{{- if kindIs "map" . }}
  {{- $pairs := list }}
  {{- range $key, $value := . }}
    {{- $pairs = append $pairs (printf "%s = %s" (toRawJson $key) (include "aqueduct.tomlValue" $value)) }}
  {{- end }}
  {{- printf "{ %s }" (join ", " $pairs) }}
{{- else }}
  {{- toRawJson . }}
{{- end }}
{{- end }}

{{- define "aqueduct.tomlLines" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ include "aqueduct.tomlValue" $value }}
{{- end }}
{{- end }}

{{/* Takes an issuer, and writes its table of `oidc_file`. */}}
{{- define "aqueduct.issuer" -}}
[[issuer]]
{{- include "aqueduct.tomlLines" (omit . "rules" "console") }}
rules = [
{{- range .rules }}
  {{ include "aqueduct.tomlValue" . }},
{{- end }}
]
{{- with .console }}
[issuer.console]
{{- include "aqueduct.tomlLines" . }}
{{- end }}
{{- end }}

{{/* The text of `oidc_file`. */}}
{{- define "aqueduct.oidcFile" -}}
{{- $issuers := .Values.oidc.issuers | default list }}
{{- if (.Values.oidc.kubernetes).issuer }}
  {{- /* The address of the keys that Kubernetes announces is its external one, which a pod may not reach. */}}
  {{- $issuers = append $issuers (dict
    "name" "kubernetes"
    "url" .Values.oidc.kubernetes.issuer
    "audiences" (list (.Values.oidc.kubernetes.audience | default "aqueduct"))
    "rules" .Values.oidc.kubernetes.rules
    "jwks_url" "https://kubernetes.default.svc/openid/v1/jwks"
    "ca_file" "/etc/aqueduct/oidc/kubernetes/ca.crt"
    "bearer_file" "/etc/aqueduct/oidc/kubernetes/token"
  ) }}
{{- end }}
{{- range $issuers }}
{{ include "aqueduct.issuer" . }}
{{ end }}
{{- end }}

{{/* One volume has `oidc_file` and the files that it names, so that they change together. */}}
{{- define "aqueduct.oidcVolume" -}}
- name: oidc
  projected:
    defaultMode: 0440
    sources:
      - configMap: {name: {{ include "aqueduct.name" . }}-oidc}
      {{- with .Values.oidc.secretName }}
      - secret: {name: {{ quote . }}}
      {{- end }}
      {{- if (.Values.oidc.kubernetes).issuer }}
      # The API server shows its keys only to a token with its own audience, which is the default.
      - serviceAccountToken: {path: kubernetes/token, expirationSeconds: 3600}
      - configMap:
          name: kube-root-ca.crt
          items: [{key: ca.crt, path: kubernetes/ca.crt}]
      {{- end }}
{{- end }}

{{/* Refuses values with which a node would not start, or would keep its former issuers. */}}
{{- define "aqueduct.checkOidc" }}
{{- $oidc := .Values.oidc | default dict }}
{{- $kubernetes := $oidc.kubernetes | default dict }}
{{- if ne (empty $kubernetes.issuer) (empty $kubernetes.rules) }}
  {{- fail "oidc.kubernetes needs both issuer and rules. `kubectl get --raw /.well-known/openid-configuration` shows the issuer." }}
{{- end }}
{{- $names := ternary list (list "kubernetes") (empty $kubernetes.issuer) }}
{{- $urls := list $kubernetes.issuer }}
{{- $consoles := list }}
{{- range $oidc.issuers }}
  {{- if has .name $names }}
    {{- fail (printf "Two issuers have the name %s. Rename the one in oidc.issuers." .name) }}
  {{- end }}
  {{- $names = append $names .name }}
  {{- if has .url $urls }}
    {{- fail (printf "Two issuers have the url %s. Put their audiences and rules into one." .url) }}
  {{- end }}
  {{- $urls = append $urls .url }}
  {{- if .console }}
    {{- if not (has .console.client_id .audiences) }}
      {{- fail (printf "The console's tokens are for %s. Add that to the audiences of the issuer %s." .console.client_id .name) }}
    {{- end }}
    {{- $consoles = append $consoles .name }}
  {{- end }}
  {{- range compact (list .ca_file .bearer_file (.console).client_secret_file) }}
    {{- if and (eq (dir .) "/etc/aqueduct/oidc") (not $oidc.secretName) }}
      {{- fail (printf "oidc.issuers names the file %s. Set oidc.secretName to a secret with the key %s." . (base .)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if gt (len $consoles) 1 }}
  {{- fail (printf "The issuers %s have a console. Keep it for one of them." (join " and " $consoles)) }}
{{- end }}
{{- end }}
