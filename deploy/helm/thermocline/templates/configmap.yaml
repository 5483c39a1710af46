{{- $members := list }}
{{- range list 1 2 3 }}
{{- $members = append $members (printf "%d=http://%s-%d.%s:2380" . (include "thermocline.name" $) . (include "thermocline.domain" $)) }}
{{- end }}
{{- $settings := dict
  "data.dir" "/var/lib/thermocline/data"
  "http.listener" "0.0.0.0:9644"
  "etcd.initial.cluster" (join "," $members)
  "store.url" (required "name the object store, as in --set store.url=minio://minio:9000/thermocline" .Values.store.url)
  "wal.max.bytes" (printf "%dGiB" (div .Values.volume.gibibytes 2)) }}
{{- if .Values.certsSecret }}
{{- $_ := set $settings "certs.dir" "/etc/thermocline-certs" }}
{{- $_ = set $settings "super.users" "User:admin" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
{{ include "thermocline.metadata" . }}
data:
  broker.yaml: |
    {{- mergeOverwrite $settings .Values.settings | toYaml | nindent 4 }}
