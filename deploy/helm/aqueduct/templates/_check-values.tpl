{{/* Refuses values that are dangerous in any cluster. */}}
{{- define "aqueduct.checkValues" }}
{{- $name := include "aqueduct.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "The name %s must begin with a letter, not end with a hyphen, and have at most 52 small letters, digits and hyphens, or Kubernetes makes no pods. Choose another name for the release, or set fullnameOverride." $name) }}
{{- end }}

{{- /* The charts of one release share nothing but .Release, so each leaves its name there. */}}
{{- if kindIs "map" .Release }}
  {{- $key := printf "aqueduct/%s/%s" (include "aqueduct.namespace" .) $name }}
  {{- with get .Release $key }}
    {{- fail (printf "The charts %s and %s would both call their objects %s. Give the one that you are adding a fullnameOverride." . $.Chart.Name $name) }}
  {{- end }}
  {{- $_ := set .Release $key .Chart.Name }}
{{- end }}

{{- range $value, $text := dict "image.repository" .Values.image.repository "global.imageRegistry" (.Values.global).imageRegistry }}
  {{- if contains "://" (toString $text) }}
    {{- fail (printf "%s is a URL. Remove %s from its beginning." $value (regexFind "^.*://" $text)) }}
  {{- end }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository }}
  {{- fail (printf "image.repository is %s, which ends with a tag or a digest. Move that to image.tag." .Values.image.repository) }}
{{- end }}
{{- include "aqueduct.checkText" (list "image.tag" .Values.image.tag) }}

{{- if not (kindIs "bool" .Values.tls.enabled) }}
  {{- fail (printf "tls.enabled is not set. Set it to true, with a certificate in the secret %s, or to false to send tokens and events in clear." (include "aqueduct.tls" .)) }}
{{- end }}

{{- if lt (int .Values.replicas) 3 }}
  {{- fail (printf "replicas is %d. With fewer than 3 nodes, each restart stops the cluster, and one lost volume can lose events. Set at least 3." (int .Values.replicas)) }}
{{- end }}

{{- if lt (include "aqueduct.bytes" .Values.storage.size | int64) 1000000000 }}
  {{- fail (printf "storage.size is %s. A node keeps 576Mi in reserve, and refuses publishes without it. Set at least 1Gi." .Values.storage.size) }}
{{- end }}

{{- with dig "limits" "memory" "" .Values.resources }}
  {{- if lt (include "aqueduct.bytes" . | int64) 0x10000000 }}
    {{- fail (printf "resources.limits.memory is %s, at which the same load can kill all nodes. Set at least 256Mi." .) }}
  {{- end }}
{{- end }}

{{- include "aqueduct.checkResources" (list "resources" .Values.resources) }}
{{- if (.Values.archive).url }}
  {{- include "aqueduct.checkResources" (list "archive.resources" .Values.archive.resources) }}
{{- end }}

{{- $grace := include "aqueduct.text" (dig "shutdown_grace_ms" 5000 .Values.settings) }}
{{- $number := regexFind "^[0-9]+([.][0-9]+)?" $grace }}
{{- $unit := get (dict "" 1 "ms" 1 "s" 1000 "m" 60000 "h" 3600000) (trimPrefix $number $grace | trim) }}
{{- if not (and $number $unit) }}
  {{- fail (printf "settings.shutdown_grace_ms is %s. Give milliseconds, or one number with the unit ms, s, m or h." $grace) }}
{{- end }}
{{- $sessions := divf (mulf $number $unit) 1000 | ceil }}
{{- $needed := add .Values.preStopSeconds $sessions 20 }}
{{- if lt (int64 .Values.terminationGracePeriodSeconds) $needed }}
  {{- fail (printf "terminationGracePeriodSeconds is too short, so Kubernetes could kill a node before it has handed over. Set at least %d: preStopSeconds, plus shutdown_grace_ms, plus 20 s." $needed) }}
{{- end }}

{{- range $value, $labels := pick .Values "podLabels" "commonLabels" }}
  {{- if hasKey $labels "app.kubernetes.io/name" }}
    {{- fail (printf "%s has app.kubernetes.io/name, by which the nodes find each other. Remove it." $value) }}
  {{- end }}
{{- end }}

{{- $variables := list }}
{{- range .Values.extraEnv }}
  {{- if has .name $variables }}
    {{- fail (printf "extraEnv has %s twice. Keep only the last entry, which is the one that would count." .name) }}
  {{- end }}
  {{- $variables = append $variables .name }}
  {{- if or (hasPrefix "AQUEDUCT_" .name) (has .name (list "POD" "NAMESPACE" "DOMAIN")) }}
    {{- fail (printf "extraEnv has %s, which is the chart's to set. Give a node's settings under settings." .name) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes the name of a container's resources, and their value. Refuses a request above its limit. */}}
{{- define "aqueduct.checkResources" }}
{{- range $kind := list "cpu" "memory" }}
  {{- $request := dig "requests" $kind 0 (last $) }}
  {{- $limit := dig "limits" $kind $request (last $) }}
  {{- if gt (include "aqueduct.thousandths" $request | int64) (include "aqueduct.thousandths" $limit | int64) }}
    {{- fail (printf "%s.requests.%s is %v, which is above the limit of %v. Raise that limit, or lower the request." (first $) $kind $request $limit) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses settings that the chart relies on, and misspelt ones, of which a node would only warn. */}}
{{- define "aqueduct.checkSettings" }}
{{- $reserved := dict
  "data_dir"
    "the data must stay on the pod's claim"
  "initial_cluster bootstrap join"
    "the chart lists the nodes itself, and another way to start can found a second cluster"
  "listen peer admin http advertise_host advertise_listen advertise_peer advertise_admin"
    "the services, the probes and the other nodes rely on the chart's addresses"
  "cluster_token_file client_token_file insecure_bind"
    "the tokens come from the secret in tokens.secretName"
  "tls_cert_file tls_key_file tls_ca_file tls_mode"
    "the values under tls decide that"
  "oidc_file"
    "the chart writes that file from the values under oidc"
  "exit_if_removed"
    "Kubernetes would restart a removed node without end"
}}
{{- $free := splitList " " (regexReplaceAll `\s+` `audit_interval ballast bridge_http_proxy busy_poll
  client_token_also_file cluster_name cluster_token_also_file cors_allow election_timeout erase_within
  event_bytes_max event_records_max exit_if_quarantined free_space_floor log log_tail_bytes memory_bytes_max
  metrics_proxies_max protocol_version_max quic rejoin rpc scrub_bytes_per_s shutdown_grace_ms
  snapshot_bytes_per_s snapshot_log_bytes sqs_account stay_if_overloaded tls_bridge_ca_file tls_peer_cert_file
  tls_peer_key_file udp udp_allow udp_channel udp_token_file webhook_allow webhook_ca_file` " ") }}
{{- range $key, $value := .Values.settings }}
  {{- range $keys, $why := $reserved }}
    {{- if has $key (splitList " " $keys) }}
      {{- fail (printf "settings.%s cannot be set, because %s. Remove it." $key $why) }}
    {{- end }}
  {{- end }}
  {{- if not (has $key $free) }}
    {{- fail (printf "settings.%s is no setting of a node. docs/reference/settings.md lists them." $key) }}
  {{- end }}
  {{- $isName := has $key (list "cluster_name" "sqs_account" "udp_channel") }}
  {{- $isFlag := has $key (list "exit_if_quarantined" "stay_if_overloaded") }}
  {{- if or $isName (and (kindIs "bool" $value) (not $isFlag)) }}
    {{- include "aqueduct.checkText" (list (print "settings." $key) $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Takes a name and a value that must be text, or null. YAML reads 012 as 10, 1.10 as 1.1, and off as false.
Only --set makes an int64, and it keeps the digits.
*/}}
{{- define "aqueduct.checkText" }}
{{- if not (has (kindOf (last .)) (list "string" "int64" "invalid")) }}
  {{- fail (printf "%s must be text, but was read as %s. Put it in quotes, or use --set-string." (first .) (toJson (last .))) }}
{{- end }}
{{- end }}
