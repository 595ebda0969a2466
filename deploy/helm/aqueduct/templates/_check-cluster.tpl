{{/* Refuses changes that are dangerous to what is installed. Under `helm template`, lookup finds nothing. */}}
{{- define "aqueduct.checkCluster" }}
{{- $name := include "aqueduct.name" . }}
{{- $namespace := include "aqueduct.namespace" . }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $ready := list }}
{{- range $ordinal := until (dig "spec" "replicas" 0 $set | int) }}
  {{- $pod := lookup "v1" "Pod" $namespace (printf "%s-%d" $name $ordinal) }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}
      {{- $ready = append $ready $ordinal }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $live := dict "Values" .Values "Release" .Release "namespace" $namespace "name" $name "set" $set "ready" $ready }}
{{- if $set }}
  {{- include "aqueduct.checkStorage" $live }}
{{- else }}
  {{- include "aqueduct.checkKeptClaims" $live }}
{{- end }}
{{- include "aqueduct.checkDepartures" $live }}
{{- /* Without a ready pod, there is no majority that a restart could cost. */}}
{{- if $ready }}
  {{- include "aqueduct.checkRestarts" $live }}
  {{- include "aqueduct.checkTls" $live }}
  {{- include "aqueduct.checkTokens" $live }}
{{- end }}
{{- end }}

{{- define "aqueduct.checkStorage" }}
{{- $claim := (first .set.spec.volumeClaimTemplates).spec }}
{{- $size := $claim.resources.requests.storage }}
{{- if ne (include "aqueduct.bytes" $size) (include "aqueduct.bytes" .Values.storage.size) }}
  {{- fail (printf "storage.size cannot change in a StatefulSet. Keep %s, and enlarge the claims themselves." $size) }}
{{- end }}
{{- $class := $claim.storageClassName | default "" }}
{{- if ne $class .Values.storage.className }}
  {{- fail (printf "storage.className cannot change in a StatefulSet. Keep %q, or restore a backup into a new release." $class) }}
{{- end }}
{{- end }}

{{/* A new StatefulSet uses the claims that it finds, whatever its template says. */}}
{{- define "aqueduct.checkKeptClaims" }}
{{- $wanted := .Values.storage }}
{{- range $ordinal := until (int .Values.replicas) }}
  {{- $name := printf "data-%s-%d" $.name $ordinal }}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" $.namespace $name }}
  {{- if and $claim (not $claim.metadata.deletionTimestamp) }}
    {{- $class := $claim.spec.storageClassName | default "" }}
    {{- $size := $claim.spec.resources.requests.storage }}
    {{- /* A volume can be larger than its claim has asked for. */}}
    {{- $capacity := dig "status" "capacity" "storage" $size $claim }}
    {{- $bytes := max (include "aqueduct.bytes" $size) (include "aqueduct.bytes" $capacity) }}
    {{- $unused := ternary "It is pending and has no data, so you can delete it." "" (eq $claim.status.phase "Pending") }}
    {{- if and $wanted.className (ne $wanted.className $class) }}
      {{- $advice := $unused | default (printf "Set storage.className to %q, or restore a backup into a release with another name." $class) }}
      {{- fail (printf "storage.className is %q, but the claim %s exists and would keep the class %q. %s" $wanted.className $name $class $advice) }}
    {{- end }}
    {{- if gt (include "aqueduct.bytes" $wanted.size | int64) $bytes }}
      {{- $advice := $unused | default (printf "Set storage.size to %s, or enlarge the claims first." $size) }}
      {{- fail (printf "storage.size is %s, but the claim %s exists and would keep the size %s. %s" $wanted.size $name $size $advice) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
A node whose pod is gone still counts towards the majority. The chart cannot ask the cluster who has left.
It takes a pod that is not ready and a deleted claim as the sign. A claim that is pending never had a node.
*/}}
{{- define "aqueduct.checkDepartures" }}
{{- $departing := 0 }}
{{- range (lookup "v1" "PersistentVolumeClaim" .namespace "").items }}
  {{- $pod := trimPrefix "data-" .metadata.name }}
  {{- $ordinal := trimPrefix (printf "data-%s-" $.name) .metadata.name }}
  {{- $isOurs := and (ne $ordinal .metadata.name) (regexMatch "^[0-9]+$" $ordinal) }}
  {{- if and $isOurs (ge (atoi $ordinal) (int $.Values.replicas)) (ne .status.phase "Pending") }}
    {{- if or (has (atoi $ordinal) $.ready) (not .metadata.deletionTimestamp) }}
      {{- fail (printf "replicas is %d, but %s may still be a voter. Without its pod, the cluster could lose its majority. Set replicas to the number of nodes, or first remove that node and delete its claim: see docs/operate/kubernetes.md#remove-a-node." (int $.Values.replicas) $pod) }}
    {{- end }}
    {{- $departing = add1 $departing }}
  {{- end }}
{{- end }}
{{- if gt $departing 1 }}
  {{- fail "replicas falls by more than one node. If those still vote, the cluster loses its majority. Lower replicas by one at a time." }}
{{- end }}
{{- end }}

{{/* Kubernetes begins an update with the last pod, whatever state the others are in. */}}
{{- define "aqueduct.checkRestarts" }}
{{- $before := int .set.spec.replicas }}
{{- $after := int .Values.replicas }}
{{- $staying := min $before $after | int }}
{{- $down := list }}
{{- range until $staying }}
  {{- if not (has . $.ready) }}
    {{- $down = append $down (printf "%s-%d" $.name .) }}
  {{- end }}
{{- end }}
{{- if and $down (eq .Values.updateStrategy "RollingUpdate") }}
  {{- $isLastReady := has (sub $staying 1 | int) .ready }}
  {{- $hasBareMajority := eq (sub $staying (len $down)) (div $staying 2 | add1) }}
  {{- if or (ne $before $after) (and $isLastReady $hasBareMajority) }}
    {{- fail (printf "These pods are not ready: %s. This change restarts another one, which can cost the majority. Wait until they are ready. If they need this change, set updateStrategy to OnDelete, and delete them first." (join ", " $down)) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "aqueduct.checkTls" }}
{{- $env := dict }}
{{- range (first .set.spec.template.spec.containers).env }}
  {{- $_ := set $env .name .value }}
{{- end }}
{{- $isOptional := or (eq (get $env "AQUEDUCT_TLS_MODE") "optional") (and .Values.tls.enabled .Values.tls.acceptPlain) }}
{{- if and (ne (hasKey $env "AQUEDUCT_TLS_CERT_FILE") .Values.tls.enabled) (not $isOptional) }}
  {{- fail "tls.enabled changes, so a restarted node could not reach the others. First upgrade with both tls.enabled and tls.acceptPlain set to true, and wait for all pods." }}
{{- end }}
{{- end }}

{{- define "aqueduct.checkTokens" }}
{{- $name := include "aqueduct.tokens" . }}
{{- range .set.spec.template.spec.volumes }}
  {{- if and (eq .name "tokens") (ne .secret.secretName $name) }}
    {{- $old := lookup "v1" "Secret" $.namespace .secret.secretName | dig "data" "cluster.token" "" }}
    {{- $new := lookup "v1" "Secret" $.namespace $name | dig "data" "cluster.token" "" }}
    {{- if and $old (ne $old $new) }}
      {{- fail (printf "The secret %s lacks the cluster.token of %s, so a restarted node could not reach the others. Copy that token, or keep tokens.secretName." $name .secret.secretName) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
