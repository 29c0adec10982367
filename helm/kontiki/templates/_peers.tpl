{{/* Fails an upgrade after which old and new pods would not authenticate each other. */}}
{{- define "kontiki.checkPeers" -}}
{{- $name := include "kontiki.name" . }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range $volume := dig "spec" "template" "spec" "volumes" list $found }}
{{- $secrets := list (dig "secret" "secretName" "" $volume) }}
{{- range dig "projected" "sources" list $volume }}
{{- $secrets = append $secrets (dig "secret" "name" "" .) }}
{{- end }}
{{- if and (eq $volume.name "tls") $.Values.tls.enabled }}
{{- include "kontiki.checkAuthorities" (list $ (compact $secrets) $found) }}
{{- else if and (eq $volume.name "access") (include "kontiki.access.mounted" $) }}
{{- $old := first $secrets }}
{{- $new := include "kontiki.access.secret" $ }}
{{- $before := include "kontiki.secretEntry" (list $ $old "peer-secret") }}
{{- if and $before (ne $before (include "kontiki.secretEntry" (list $ $new "peer-secret"))) }}
{{- fail (printf "access.secretName: the Secret %s must exist, and have the peer-secret of %s, or old and new pods reject each other: copy that entry (see docs/operate/kubernetes.md)" $new $old) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Arguments: list ROOT SECRETS STATEFULSET. SECRETS has the running pods' certificate first, and
their trusted CAs last. */}}
{{- define "kontiki.checkAuthorities" -}}
{{- $secrets := index . 1 }}
{{- $status := (last .).status | default dict }}
{{- with first . }}
{{- $old := first $secrets }}
{{- $new := include "kontiki.tls.secret" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $new }}
{{- $issuer := (.Values.tls.issuerRef | default dict).name | default "" }}
{{- $isReissued := and (not .Values.tls.secretName) (ne $issuer (dig "metadata" "annotations" "cert-manager.io/issuer-name" "" $existing)) }}
{{- $isChanged := or $isReissued (ne $old $new) (ne (last $secrets) (include "kontiki.tls.caSecret" .)) }}
{{- /* Without their Secret, the pods have not started, or their certificate is being renewed. */}}
{{- if and $isChanged (lookup "v1" "Secret" .Release.Namespace $old) }}
{{- $newIssuers := include "kontiki.secretEntry" (list . $new "ca.crt") }}
{{- if not (or .Values.tls.secretName $issuer) }}
{{- $newIssuers = include "kontiki.secretEntry" (list . (printf "%s-authority" (include "kontiki.name" .)) "tls.crt") }}
{{- else if $isReissued }}
{{- $newIssuers = "" }}
{{- end }}
{{- $newTrusted := $newIssuers }}
{{- with $bundle := .Values.tls.caSecretName }}
{{- $newTrusted = include "kontiki.secretEntry" (list (first $) $bundle "ca.crt") }}
{{- end }}
{{- $oldIssuers := include "kontiki.secretEntry" (list . $old "ca.crt") }}
{{- $oldTrusted := include "kontiki.secretEntry" (list . (last $secrets) "ca.crt") }}
{{- $isUntrusted := or (include "kontiki.lacksCertificate" (list $newTrusted $oldIssuers)) (include "kontiki.lacksCertificate" (list $oldTrusted $newIssuers)) }}
{{- /* The CA of a certificate that does not exist yet is unknown. The operator must have named it,
which is impossible if the chart has yet to generate it. */}}
{{- $isNamed := and (gt (len $secrets) 1) (or .Values.tls.secretName $issuer) }}
{{- if or $isUntrusted (not $newTrusted) (not (or $newIssuers $isNamed)) }}
{{- fail "old and new pods would not trust each other's certificates. Change the CA in three upgrades: 1. set tls.caSecretName to a Secret whose ca.crt has the old and the new CA; 2. change tls.secretName or tls.issuerRef; 3. clear tls.caSecretName (see docs/operate/kubernetes.md)" }}
{{- end }}
{{- if ne (get $status "currentRevision") (get $status "updateRevision") }}
{{- fail "cannot change the certificate or its CAs yet: the rolling restart from the previous upgrade is still in progress" }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* An entry of an existing Secret, or "". Arguments: list ROOT NAME KEY. */}}
{{- define "kontiki.secretEntry" -}}
{{- $name := index . 1 }}
{{- $key := last . }}
{{- with first . }}
{{- dig "data" $key "" (lookup "v1" "Secret" .Release.Namespace $name) | b64dec | trim }}
{{- end }}
{{- end }}

{{/* Whether the first PEM text lacks a certificate of the second. Arguments: list PEM PEM. */}}
{{- define "kontiki.lacksCertificate" -}}
{{- $all := nospace (first .) }}
{{- range regexFindAll "BEGINCERTIFICATE-+[^-]+" (nospace (last .)) -1 }}
{{- if not (contains . $all) }}yes{{ end }}
{{- end }}
{{- end }}
